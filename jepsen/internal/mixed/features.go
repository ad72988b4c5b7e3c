package mixed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// window is how many events an entry with a TTL in event time outlives.
const window = 5

func plainFeatures(w *sequencer) ([]*feature, error) {
	c, ctx, name, number := &w.crew, w.ctx, w.name, keel.Int64
	plain := w.keyspace(w.client, "plain")
	expiring := w.keyspace(w.client, "expiring").WithTTL(keel.TTL{Duration: 24 * time.Hour})
	windowed := w.keyspace(w.client, name).WithTTL(keel.TTL{Duration: window * time.Second, EventTime: true})
	function := func(k *keel.Keyspace) *keel.ReducingFunc[int64] {
		add := func(a, b int64) int64 { return a + b }
		return declared[*keel.ReducingFunc[int64]](c)(keel.DeclareReducingFunc(ctx, k, "function", number, add))
	}
	lasting, passing := function(plain), function(expiring)
	sum := declared[*keel.Reducing[int64]](c)(keel.DeclareReducing(ctx, plain, "sum", "sum", number))
	recent := declared[*keel.Map[int64, int64]](c)(keel.DeclareMap(ctx, windowed, "recent", number, number))
	join := declared[*keel.Join[int64, int64]](c)(
		keel.DeclareJoin(ctx, expiring, "join", keel.InnerJoin, number, number))
	offsets := declared[*keel.OperatorList[int64]](c)(
		keel.DeclareOperatorList(ctx, w.client, w.named(name), keel.Split, 1, number))
	together := w.atomicBatch(plain)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return []*feature{readLevels(sum, name+"-sum"), userFunction(lasting, name+"-function"),
		userFunction(passing, name+"-expiring"), eventTime(windowed, recent, name+"-window"), w.joining(join),
		operatorList(offsets), together}, nil
}

// atomicBatch writes to every kind of keyed state at once.
func (w *sequencer) atomicBatch(k *keel.Keyspace) *feature {
	c, ctx, key, number := &w.crew, w.ctx, w.name+"-batch", keel.Int64
	value := declared[*keel.Value[int64]](c)(keel.DeclareValue(ctx, k, "value", number))
	table := declared[*keel.Map[int64, int64]](c)(keel.DeclareMap(ctx, k, "map", number, number))
	list := declared[*keel.List[int64]](c)(keel.DeclareList(ctx, k, "list", number))
	most := declared[*keel.Reducing[int64]](c)(keel.DeclareReducing(ctx, k, "max", "max", number))
	count := declared[*keel.Aggregating[int64, int64]](c)(
		keel.DeclareAggregating(ctx, k, "count", "count", number, number))
	position := func(ctx context.Context) (int64, error) {
		b := w.client.ReadBatch()
		parts := []*keel.Future[int64]{
			value.Queue(b, key), table.Queue(b, key, 0), most.Queue(b, key), count.Queue(b, key)}
		got, err := list.Get(ctx, key)
		err = errors.Join(err, b.Do(ctx))
		for _, part := range parts {
			item, failed := part.Get()
			got, err = append(got, item.Value), errors.Join(err, failed)
		}
		if n := got[0]; err == nil && (slices.Min(got) != slices.Max(got) || n > 0 && len(got) != len(parts)+1) {
			err = fmt.Errorf("list, value, map, maximum and count are %v", got)
		}
		return got[0], err
	}
	return &feature{name: "atomic batch", position: position, apply: func(ctx context.Context, n int64) error {
		if before, err := position(ctx); err != nil || before != n-1 {
			return cmp.Or(err, fmt.Errorf("the states have %d", before))
		}
		_, err := w.client.Batch().Atomic().Add(value.SetOp(key, n), table.PutOp(key, 0, n), list.UpdateOp(key, n),
			most.AddOp(key, n), count.AddOp(key, n)).Commit(ctx)
		return err
	}}
}

func readLevels(sum *keel.Reducing[int64], key string) *feature {
	read := func(ctx context.Context) (int64, error) {
		n, _, err := sum.Get(ctx, key)
		return n, err
	}
	return &feature{name: "sum", position: read, apply: func(ctx context.Context, n int64) error {
		token, err := sum.Add(ctx, key, 1)
		if err != nil {
			return err
		}
		// The nanosecond is over, so each of these levels has the write.
		level := []context.Context{keel.ReadFromAnyReplica(ctx), keel.ReadAtLeast(ctx, token),
			keel.ReadAtMostStale(ctx, time.Nanosecond)}[n%3]
		if got, err := read(level); err != nil || got != n {
			return cmp.Or(err, fmt.Errorf("read level %d gives %d", n%3, got))
		}
		return nil
	}}
}

func userFunction(f *keel.ReducingFunc[int64], key string) *feature {
	open, closed := f.In("open"), f.In("closed")
	return &feature{name: "function " + key, apply: func(ctx context.Context, n int64) error {
		stale := keel.ReadAtMostStale(ctx, time.Hour) // it must not change a write
		if _, err := open.Add(stale, key, 1); err != nil {
			return err
		}
		if _, err := closed.MergeNamespaces(stale, key, keel.NamespaceOf([]byte("open"))); err != nil {
			return err
		}
		if got, _, err := closed.Get(ctx, key); err != nil || got != n {
			return cmp.Or(err, fmt.Errorf("the merged namespace has %d", got))
		}
		return nil
	}, position: func(ctx context.Context) (int64, error) {
		a, _, errA := open.Get(ctx, key)
		b, _, errB := closed.Get(ctx, key)
		return a + b, errors.Join(errA, errB)
	}}
}

func eventTime(space *keel.Keyspace, recent *keel.Map[int64, int64], key string) *feature {
	events := func(ctx context.Context) (all []int64, err error) {
		for n, err := range recent.Keys(ctx, key) {
			if err != nil {
				return nil, err
			}
			all = append(all, n)
		}
		return all, nil
	}
	return &feature{name: "event time", apply: func(ctx context.Context, n int64) error {
		at := time.Unix(1000+n, 0)
		if err := space.AdvanceWatermark(ctx, at); err != nil {
			return err
		}
		if _, err := recent.Put(keel.WithEventTime(ctx, at), key, n, n); err != nil {
			return err
		}
		got, err := events(ctx)
		if err == nil && (len(got) != int(min(n, window)) || got[len(got)-1] != n) {
			err = fmt.Errorf("the window has %v", got)
		}
		return err
	}, position: func(ctx context.Context) (int64, error) {
		all, err := events(ctx)
		return slices.Max(append(all, 0)), err
	}}
}

// joining leaves a left record for the next event to find and retract.
func (w *sequencer) joining(j *keel.Join[int64, int64]) *feature {
	var waiting string
	var since, keys int64
	return &feature{name: "join", apply: func(ctx context.Context, n int64) error {
		var got, want []string
		joiner := j.Joiner(keel.JoinOptions{}, func(row keel.JoinRow[int64, int64]) error {
			got = append(got, fmt.Sprint(row.Key, *row.Left, *row.Right, row.Retract))
			return nil
		})
		keys++
		next := fmt.Sprint(w.name, "-", keys)
		records := []keel.JoinRecord{j.Left(next, n+1)}
		if waiting != "" && since == w.told.Load() {
			records = append(records, j.Right(waiting, -n), j.Left(waiting, n).Retraction(),
				j.Right(waiting, -n).Retraction())
			want = []string{fmt.Sprint(waiting, n, -n, false), fmt.Sprint(waiting, n, -n, true)}
		}
		waiting, since = next, w.told.Load()
		for _, r := range records {
			if err := joiner.Add(ctx, r); err != nil {
				return err
			}
		}
		if err := joiner.Flush(ctx); err != nil || slices.Equal(got, want) {
			return err
		}
		return fmt.Errorf("the rows are %q, not %q", got, want)
	}}
}

func operatorList(offsets *keel.OperatorList[int64]) *feature {
	position := func(ctx context.Context) (int64, error) {
		all, err := offsets.Get(ctx, 0)
		if err == nil && len(all) > 1 {
			err = fmt.Errorf("the offsets are %v", all)
		}
		return slices.Max(append(all, 0)), err
	}
	return &feature{name: "operator list", position: position, apply: func(ctx context.Context, n int64) error {
		if before, err := position(ctx); err != nil || before != n-1 {
			return cmp.Or(err, fmt.Errorf("the offset is %d", before))
		}
		_, err := offsets.Update(ctx, 0, n)
		return err
	}, finish: func(ctx context.Context) error {
		_, err := offsets.Drop(ctx)
		return err
	}}
}

package keeltest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
	"github.com/keelstate/keelstate/keygroup"
)

// ok returns a function's result, or ends the test.
func ok[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		noError(t, err)
		return v
	}
}

// refused wants a condition, no effect, and some words in the message.
func refused(t *testing.T, err, condition error, words ...string) {
	t.Helper()
	e, is := errors.AsType[*keel.Error](err)
	if !is || !errors.Is(err, condition) || e.Outcome != keel.OutcomeNotApplied {
		t.Fatalf("got %v, want %v", err, condition)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q does not have %q", err, w)
		}
	}
}

// counting is a job that counts the records of a source by key.
type counting struct {
	t      *testing.T
	client *keel.Client
	space  *keel.Keyspace
	job    *keel.Job
	count  *keel.Reducing[int64]
}

func newCounting(t *testing.T, s *keeltest.Server) *counting {
	c := &counting{t: t, client: s.Client()}
	c.space = c.client.Keyspace("clicks", keel.Int64.Type())
	c.job = ok(keel.DeclareJob(t.Context(), c.space, "counter"))(t)
	c.count = ok(keel.DeclareReducing(t.Context(), c.space, "count", "sum", keel.Int64))(t)
	return c
}

func (c *counting) acquire(worker, workers int) *keel.Owner {
	c.t.Helper()
	return ok(c.job.AcquireShare(c.t.Context(), worker, workers))(c.t)
}

const countedKeys = 50

// read processes a partition up to an offset, in batches of seven records. It returns where it began.
func (c *counting) read(o *keel.Owner, partition string, end uint64) uint64 {
	c.t.Helper()
	start := ok(o.Offset(partition))(c.t)
	var open []*keel.Pending
	for offset := start; offset < end; {
		b := o.Batch()
		for stop := min(offset+7, end); offset < stop; offset++ {
			if key := int64(offset % countedKeys); o.Owns(key) {
				b.Record(partition, offset, c.count.AddOp(key, 1))
			} else {
				b.Record(partition, offset)
			}
		}
		open = append(open, b.Start(c.t.Context()))
	}
	for _, p := range open {
		ok(p.Wait(c.t.Context()))(c.t)
	}
	return start
}

func (c *counting) wantEach(n int64) {
	c.t.Helper()
	for key := range int64(countedKeys) {
		if got, _, err := c.count.Get(c.t.Context(), key); got != n || err != nil {
			c.t.Fatalf("key %d has %d, %v; want %d", key, got, err, n)
		}
	}
}

func TestAJobRestartsWithAnyNumberOfWorkers(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 4}))
	for worker, ends := range [][2]uint64{{130, 20}, {0, 290}, {333, 77}} { // each is killed somewhere else
		o := c.acquire(worker, 3)
		c.read(o, "a", ends[0])
		c.read(o, "b", ends[1])
	}
	// These catch up in one partition only, so key groups are ahead of them in the other.
	for worker := range 2 {
		c.read(c.acquire(worker, 2), "a", 200)
	}
	for worker := range 5 {
		o := c.acquire(worker, 5)
		c.read(o, "b", 500)
		c.read(o, "a", 500)
		noError(t, o.Flush(t.Context()))
	}
	c.wantEach(2 * 500 / countedKeys)
	if start := c.read(c.acquire(0, 1), "a", 500); start != 500 {
		t.Errorf("after Flush the job starts at %d", start)
	}
	for _, g := range ok(c.job.Owners(t.Context(), keel.KeyGroups{}))(t) {
		if offsets := ok(g.Offsets())(t); g.Token != 4 || offsets["a"] != 500 || offsets["b"] != 500 || !strings.HasPrefix(g.Label, "0 of 1") || g.Committed.IsZero() {
			t.Fatalf("%+v with %v", g, offsets)
		}
	}
}

func TestIdleKeyGroupsAdvanceByThemselves(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	o := c.acquire(0, 1)
	idle := func(g keel.GroupOwner) bool { return len(g.Position) == 0 }
	for offset, deadline := uint64(0), time.Now().Add(time.Minute); slices.ContainsFunc(ok(c.job.Owners(t.Context(), all))(t), idle); offset++ {
		r := ok(o.Batch().Record("p", offset, c.count.AddOp(1, 1)).Commit(t.Context()))(t)
		if ordinals := slices.Concat(r.Parts[0].Ordinals, r.Parts[len(r.Parts)-1].Ordinals); slices.Max(ordinals) != 0 || time.Now().After(deadline) {
			t.Fatalf("offset %d: %+v", offset, r)
		}
		time.Sleep(10 * time.Millisecond)
	}
	if got, want := ok(c.acquire(0, 1).Offset("p"))(t), ok(o.Offset("p"))(t); got != want {
		t.Errorf("the stored offset is %d, want %d", got, want)
	}
}

// Each case has its own worker, because one that knows that it is fenced sends nothing more.
func TestAReplacedWorkerWritesNothing(t *testing.T) {
	s, ctx := keeltest.New(t, keeltest.Options{Shards: 2}), t.Context()
	c := newCounting(t, s)
	c.read(c.acquire(0, 1), "p", countedKeys)
	for name, write := range map[string]func(*keel.Owner) error{
		"with a position": func(o *keel.Owner) error { return errOf(o.Batch().Record("p", 99, c.count.AddOp(1, 1)).Commit(ctx)) },
		"without":         func(o *keel.Owner) error { return errOf(o.Batch().Add(c.count.ClearOp(2)).Commit(ctx)) },
		"flush":           func(o *keel.Owner) error { return o.Flush(ctx) },
		"reload":          func(o *keel.Owner) error { return o.Reload(ctx) },
	} {
		old := c.acquire(0, 1)
		next := ok(newCounting(t, s).job.Acquire(ctx, keel.KeyGroups{}, "the <new> one"))(t)
		if next.Token() <= old.Token() {
			t.Errorf("the tokens are %d and %d", old.Token(), next.Token())
		}
		t.Run(name, func(t *testing.T) {
			for range 2 { // by the shard, then by the client
				refused(t, write(old), keel.ErrFenced, `"the <new> one"`, "stop this worker")
			}
		})
		c.wantEach(1)
		noError(t, next.Flush(ctx))
	}
}

func TestOfWorkersThatStartTogetherOneIsLeft(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{Shards: 4})
	owners, errs := make([]*keel.Owner, 4), make([]error, 4)
	var starting sync.WaitGroup
	for i := range owners {
		job := newCounting(t, s).job
		starting.Go(func() { owners[i], errs[i] = job.Acquire(t.Context(), keel.KeyGroups{}, fmt.Sprint(i)) })
	}
	starting.Wait()
	noError(t, errs...)
	if left := slices.DeleteFunc(owners, func(o *keel.Owner) bool { return o.Flush(t.Context()) != nil }); len(left) != 1 {
		t.Errorf("%d workers own the key groups", len(left))
	}
}

func TestNoBatchPassesOneThatFailed(t *testing.T) {
	for name, bad := range map[string]func(*counting) keel.Mutation{
		"refused by the shard": func(c *counting) keel.Mutation { return c.count.MergeNamespacesOp(1, keel.VoidNamespace) },
		"never sent":           func(c *counting) keel.Mutation { return c.count.AddOp("no int64", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCounting(t, keeltest.New(t, keeltest.Options{}))
			o := c.acquire(0, 1)
			c.read(o, "p", countedKeys)
			noError(t, o.Flush(t.Context()))
			first := o.Batch().Record("p", 51, c.count.AddOp(1, 1), bad(c)).Start(t.Context())
			second := o.Batch().Record("p", 101, c.count.AddOp(1, 1)).Start(t.Context())
			third := o.Batch().Add(c.count.ClearOp(1)).Start(t.Context())
			refused(t, errOf(third.Wait(t.Context())), keel.ErrPosition, "read the source again")
			refused(t, errOf(second.Wait(t.Context())), keel.ErrPosition)
			refused(t, errOf(first.Wait(t.Context())), keel.ErrInvalid)
			refused(t, o.Flush(t.Context()), keel.ErrPosition, "Reload")
			c.wantEach(1)
			noError(t, o.Reload(t.Context()))
			if start := c.read(o, "p", 3*countedKeys); start != countedKeys {
				t.Errorf("the job continued at %d", start)
			}
			c.wantEach(3)
		})
	}
}

func TestABatchWhoseConditionFailedCanBeRepeated(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	text := ok(keel.DeclareReducingFunc(t.Context(), c.space, "text", keel.String, func(a, b string) string { return a + b }))(t)
	add := func(o *keel.Owner, offset uint64, between func()) error {
		write, unchanged, err := text.PrepareAdd(t.Context(), 1, fmt.Sprint(offset), ",")
		noError(t, err)
		between()
		return errOf(o.Batch().Record("p", offset, write).Require(unchanged).Commit(t.Context()))
	}
	o := c.acquire(0, 1)
	noError(t, add(o, 0, func() {}))
	refused(t, add(o, 1, func() { ok(text.Add(t.Context(), 1, "other,"))(t) }), keel.ErrPrecondition)
	noError(t, add(o, 1, func() {}))
	o = c.acquire(0, 1)
	noError(t, add(o, 1, func() {}), add(o, 2, func() {}))
	if got, _, err := text.Get(t.Context(), 1); got != "0,other,1,2," || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	lenient := c.space.WithTTL(keel.TTL{Duration: time.Hour, ReturnExpired: true})
	_, _, err := ok(keel.DeclareReducingFunc(t.Context(), lenient, "old", keel.String, func(a, _ string) string { return a }))(t).PrepareAdd(t.Context(), 1, "")
	refused(t, err, keel.ErrUnsupported, "hides them")
}

func TestAJoinCarriesThePosition(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	join := ok(keel.DeclareJoin(t.Context(), c.space, "pairs", keel.InnerJoin, keel.String, keel.String))(t)
	source := []keel.JoinRecord{join.Left(1, "a"), join.Right(1, "x"), join.Right(1, "y"), join.Left(1, "a").Retraction()}
	var rows []string
	emit := func(r keel.JoinRow[string, string]) error {
		rows = append(rows, fmt.Sprint(*r.Left, *r.Right, r.Retract))
		return nil
	}
	commit := func(o *keel.Owner, end int) (writes []keel.JoinWrite) {
		b := o.Batch()
		for offset, r := range source[:end] {
			writes = append(writes, ok(join.Prepare(t.Context(), r))(t))
			b.Record("p", uint64(offset), writes[offset].Op())
		}
		ok(b.Commit(t.Context()))(t)
		return writes
	}
	commit(c.acquire(0, 1), 2) // and crashes before it delivers
	o := c.acquire(0, 1)
	noError(t, join.RecoverGroups(t.Context(), o.KeyGroups(), emit), join.Deliver(t.Context(), emit, commit(o, 4)...), join.Recover(t.Context(), emit))
	if want := []string{"axfalse", "ayfalse", "axtrue", "aytrue"}; !slices.Equal(rows, want) {
		t.Errorf("got %v, want %v", rows, want)
	}
}

func TestAJobKeepsPositionsOfItsOwn(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	o, written := c.acquire(0, 1), keygroup.GroupOf(keygroup.HashCodeOf(int64(1)), 128)
	idle := (written + 1) % 128
	ok(o.Batch().Add(c.count.AddOp(1, 1), o.AdvanceOp(idle)).SetPosition([]byte("lsn 7")).Commit(t.Context()))(t)
	o = c.acquire(0, 1)
	if got := fmt.Sprintf("%s|%s|%s", o.Position(written), o.Position(idle), o.Position((idle+1)%128)); got != "lsn 7|lsn 7|" {
		t.Errorf("the positions are %q", got)
	}
	refused(t, errOf(o.Offset("p")), keel.ErrInvalid, "not offsets")
	refused(t, errOf(o.Batch().Record("p", 0, c.count.AddOp(1, 1)).Commit(t.Context())), keel.ErrInvalid, "not offsets")
}

func TestBadOwnedWritesAreRefused(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	ctx, o := t.Context(), c.acquire(0, 2)
	var mine, other int64
	for key := range int64(countedKeys) {
		if o.Owns(key) {
			mine = key
		} else {
			other = key
		}
	}
	add := c.count.AddOp(mine, 1)
	for _, bad := range []struct {
		batch     *keel.Batch
		condition error
		words     string
	}{
		{o.Batch().Add(add, c.count.AddOp(other, 1)), keel.ErrInvalid, "Owner.Owns"},
		{o.Batch().Add(add, o.AdvanceOp(1000)), keel.ErrInvalid, "the worker owns"},
		{o.Batch().Add(add).SetPosition(make([]byte, 4097)), keel.ErrTooLarge, "at most 4096"},
		{o.Batch().Record(strings.Repeat("p", 5000), 0, add), keel.ErrTooLarge, "short names"},
		{o.Batch().Record("\xff", 0, add), keel.ErrInvalid, "partition"},
		{o.Batch().Record("p", 1<<64-1, add), keel.ErrInvalid, "offset"},
		{o.Batch().Record("p", 0, add).SetPosition([]byte("x")), keel.ErrInvalid, "either Record or SetPosition"},
		{o.Batch().Add(add).WithoutSession(), keel.ErrInvalid, "WithoutSession"},
		{c.client.Batch().Record("p", 0, add), keel.ErrInvalid, "Owner.Batch"},
		{c.client.Batch().Add(add).SetPosition(nil), keel.ErrInvalid, "Owner.Batch"},
		{c.client.Batch().Add(o.AdvanceOp(0)), keel.ErrInvalid, "ownership"},
	} {
		refused(t, errOf(bad.batch.Commit(ctx)), bad.condition, bad.words)
		noError(t, o.Reload(ctx))
	}
	c.wantEach(0)
	ok(o.Batch().Record("p", 5).Commit(ctx))(t)
	refused(t, errOf(o.Batch().Record("p", 5, add).Commit(ctx)), keel.ErrInvalid, "goes back to 5, the last record")

	refused(t, errOf(c.job.AcquireShare(ctx, 2, 2)), keel.ErrInvalid, "from 0 to 1")
	refused(t, errOf(c.job.AcquireShare(ctx, 0, 129)), keel.ErrInvalid, "1 to 128")
	refused(t, errOf(c.job.Acquire(ctx, keel.KeyGroups{Lo: 9, Hi: 3}, "")), keel.ErrInvalid, "key_groups")
	refused(t, errOf(c.job.Acquire(ctx, keel.KeyGroups{}, "\x1b[2J")), keel.ErrInvalid, "label")
	refused(t, errOf(keel.DeclareJob(ctx, c.space.WithTTL(keel.TTL{Duration: time.Hour}), "short")), keel.ErrInvalid, "no TTL")
	refused(t, errOf(keel.DeclareJob(ctx, c.space.WithFeed(keel.Feed{}), "watched")), keel.ErrInvalid, "no change feed")
	refused(t, errOf(keel.OpenJob(ctx, c.space, "watched")), keel.ErrUndeclared)
	noError(t, o.Reload(ctx), c.client.Drop(ctx, "clicks", "counter"))
	refused(t, errOf(o.Batch().Add(add).Commit(ctx)), keel.ErrUndeclared, "stop this worker")
	c.wantEach(0)
}

package consume_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// event has n as its value, and as its time in seconds.
type event struct {
	key string
	n   int64
}

// kit is a cluster, and a topic in memory.
type kit struct {
	*cluster.Cluster
	t        *testing.T
	client   *keel.Client
	space    *keel.Keyspace
	options  consume.Options
	onRecord func(context.Context, event) error

	mu      sync.Mutex
	id      string
	start   int64
	elected int64 // the offset from which records have the second leader epoch, unless it is 0
	records [][]event
}

func newKit(t *testing.T, partitions int, o cluster.Options) *kit {
	t.Parallel()
	o.Nodes, o.Shards = max(o.Nodes, 1), 2
	k := &kit{Cluster: cluster.New(t, o), t: t, id: "first", records: make([][]event, partitions)}
	k.client = k.Client()
	k.space = k.client.Keyspace("k", keel.String.Type())
	k.options = consume.Options{Job: must(keel.DeclareJob(t.Context(), k.space, "job")), Topic: "t", Idle: time.Hour,
		Interval: 5 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), Prepare: k.prepare}
	return k
}

var errNoKey = fmt.Errorf("no key")

func (k *kit) prepare(r consume.Record) (consume.Prepared, *consume.Problem) {
	e := r.Data.(event)
	if e.key == "" {
		return consume.Prepared{}, &consume.Problem{Cause: errNoKey}
	}
	return consume.Prepared{Key: []byte(e.key), Time: time.Unix(e.n, 0),
		Run: func(ctx context.Context, _ time.Time) error { return k.onRecord(ctx, e) }}, nil
}

func (k *kit) produce(partition int, events ...event) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.records) <= partition {
		k.records = append(k.records, nil)
	}
	k.records[partition] = append(k.records[partition], events...)
}

// counting makes the job count the records of each key, by reading and writing a value.
func (k *kit) counting() *keel.Value[int64] {
	count := must(keel.DeclareValue(k.t.Context(), k.space, "count", keel.Int64))
	k.onRecord = func(ctx context.Context, e event) error {
		n, _, _ := count.Get(ctx, e.key)
		_, err := count.Set(ctx, e.key, n+1)
		return err
	}
	return count
}

func (k *kit) await(what string, want any, got func() any) {
	k.t.Helper()
	k.Nodes().Eventually(what, func() error {
		if now := got(); fmt.Sprint(now) != fmt.Sprint(want) {
			return fmt.Errorf("got %v, want %v", now, want)
		}
		return nil
	})
}

func (k *kit) offsets() any {
	var offsets []uint64
	for _, p := range must(k.options.Job.Partitions(k.t.Context(), keel.KeyGroups{})) {
		offsets = append(offsets, p.Offset)
	}
	return offsets
}

func (k *kit) awaitEnd() {
	k.t.Helper()
	var ends []int
	for _, records := range k.records {
		ends = append(ends, len(records))
	}
	k.await("the job reaches the end", ends, k.offsets)
}

func (k *kit) want(what string, got, want any) {
	k.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		k.t.Errorf("%s: got %.1000s, want %.1000s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// worker is a consume.Source with the partitions that the test gives it, whoever else has them.
type worker struct {
	*kit
	assign chan []int32
	at     map[int32]int64
	stop   func()
}

func (k *kit) newWorker(partitions ...int32) (*worker, consume.Options) {
	w, o := &worker{kit: k, assign: make(chan []int32, 100)}, k.options
	w.assign <- partitions
	o.Source, o.Job = w, must(keel.OpenJob(k.t.Context(), k.Client().Keyspace("k", keel.String.Type()),
		o.Job.Declaration().Name))
	return w, o
}

func (k *kit) run(partitions ...int32) *worker {
	w, o := k.newWorker(partitions...)
	ctx, cancel := context.WithCancel(k.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := consume.Run(ctx, o); err != nil && ctx.Err() == nil {
			k.t.Error(err)
		}
	})
	w.stop = func() { cancel(); running.Wait() }
	k.t.Cleanup(w.stop)
	return w
}

// fail runs a worker that is expected to stop by itself.
func (k *kit) fail(partitions ...int32) error {
	ctx, cancel := context.WithTimeout(k.t.Context(), time.Minute)
	defer cancel()
	_, o := k.newWorker(partitions...)
	return consume.Run(ctx, o)
}

func (w *worker) Assignment() ([]int32, func()) {
	select {
	case partitions := <-w.assign:
		return partitions, func() {}
	default:
		return nil, nil
	}
}

func (w *worker) Extent(context.Context) (consume.Extent, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := consume.Extent{ID: w.id}
	for _, records := range w.records {
		e.Partitions = append(e.Partitions, consume.Bounds{Start: w.start, End: int64(len(records))})
	}
	return e, nil
}

func (w *worker) Seek(_ string, offsets map[int32]int64) error {
	w.at = maps.Clone(offsets)
	return nil
}

func (w *worker) Poll(_ context.Context, wait time.Duration, limit int) (out []consume.Record, _ error) {
	w.mu.Lock()
	for p, at := range w.at {
		for ; int(at) < len(w.records[p]) && len(out) < limit; at++ {
			r := consume.Record{Partition: p, Offset: at, Epoch: 1, Data: w.records[p][at]}
			if w.elected != 0 && at >= w.elected {
				r.Epoch++
			}
			out, w.at[p] = append(out, r), at+1
		}
	}
	w.mu.Unlock()
	if len(out) == 0 {
		<-time.After(wait)
	}
	return out, nil
}

func (*worker) Skip(_ context.Context, _ int32, offset int64) (int64, error) { return offset, nil }

func (*worker) Commit(context.Context, map[int32]int64) error { return nil }

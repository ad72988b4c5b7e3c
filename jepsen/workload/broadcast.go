package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/history"
)

const (
	// broadcastKeys is small because all episodes share the limit on broadcast state.
	broadcastKeys = 8
	// broadcastRate leaves the system group time for the cluster's own metadata.
	broadcastRate = 100
)

// broadcast puts unique values into one broadcast map, which every client reads and
// watches.
type broadcast struct{ driver }

func newBroadcast(c Config) *broadcast {
	c.Rate = min(c.withDefaults().Rate, broadcastRate)
	c.Served, c.Wrote = nil, nil // its answers do not show that any shard serves
	return &broadcast{newDriver("broadcast", c)}
}

// Setup wants clients of NewClient: what is judged is partly the Go client's work.
func (b *broadcast) Setup(ctx context.Context, clients []Client, rec *history.Recorder) error {
	return b.setupOnProduct(ctx, clients, rec)
}

func (d *driver) setupOnProduct(ctx context.Context, clients []Client, rec *history.Recorder) error {
	if slices.ContainsFunc(clients, func(c Client) bool { return c.product() == nil }) {
		return fmt.Errorf("workload %s needs clients made by NewClient: %w", d.name, keel.ErrInvalid)
	}
	return d.Setup(ctx, clients, rec)
}

func (b *broadcast) state(w *worker) *keel.Broadcast[int64, int64] {
	return keel.NewBroadcast(w.client.product(), b.keys.prefix, keel.Int64, keel.Int64)
}

// op has the number of the worker's client as its first argument.
func (b *broadcast) op(w *worker, f string, level history.Level, args ...int64) history.Op {
	client := slices.IndexFunc(b.clients, func(c Client) bool { return c.product() == w.client.product() })
	return history.Op{Process: w.process, Workload: b.name, F: f, Key: b.keys.prefix, Level: level, Arg: append([]int64{int64(client)}, args...)}
}

// Run works until ctx ends. The first worker of each client also watches.
func (b *broadcast) Run(ctx context.Context, n int) {
	var watching sync.WaitGroup
	defer watching.Wait()
	if n < len(b.clients) {
		watching.Go(func() { b.watch(ctx, b.worker(n)) })
	}
	b.loop(ctx, n, func(w *worker) {
		switch p := w.rng.IntN(100); {
		case p < 40:
			key, value := w.rng.Int64N(broadcastKeys), b.unique()
			w.do(ctx, b.op(w, "put", history.Linearizable, key, value), true, func(ctx context.Context) ([]int64, error) {
				at, err := b.state(w).Put(ctx, key, value)
				return []int64{int64(at.Number)}, err
			})
		case p < 85:
			b.scan(ctx, w, history.Stale)
		default:
			b.scan(ctx, w, history.Linearizable, keel.Linearizable())
		}
	}, nil)
}

func withEntries(result []int64, entries []keel.Entry[int64, int64]) []int64 {
	for _, e := range entries {
		result = append(result, e.Key, e.Value, int64(e.Version))
	}
	return result
}

func (b *broadcast) scan(ctx context.Context, w *worker, level history.Level, opts ...keel.ReadOption) {
	w.do(ctx, b.op(w, "scan", level), false, func(ctx context.Context) ([]int64, error) {
		entries, at, err := b.state(w).Entries(ctx, opts...)
		return withEntries([]int64{int64(at.Number)}, entries), err
	})
}

// watch records the wait for each update as one operation.
func (b *broadcast) watch(ctx context.Context, w *worker) {
	var after keel.Revision
	for ctx.Err() == nil {
		call := b.rec.Invoke(b.op(w, "watch", history.Stale, int64(after.Number)))
		for u, err := range b.state(w).Watch(ctx, after) {
			b.rec.Complete(call, DoneOf(withEntries(append([]int64{int64(u.Revision.Number)}, yes(u.Full)...), u.Entries), err, false))
			if err == nil {
				after = u.Revision
				call = b.rec.Invoke(b.op(w, "watch", history.Stale, int64(after.Number)))
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(finalPause):
		}
	}
}

// Final reads the map without revisions, which a restore or rollback changes.
func (b *broadcast) Final(ctx context.Context) error {
	return b.finally(ctx, []string{b.keys.prefix}, func(ctx context.Context, w *worker, _ string) history.Outcome {
		return w.do(ctx, b.op(w, "read", history.Linearizable), false, func(ctx context.Context) (pairs []int64, err error) {
			entries, _, err := b.state(w).Entries(ctx, keel.Linearizable())
			for _, e := range entries {
				pairs = append(pairs, e.Key, e.Value)
			}
			return pairs, err
		})
	})
}

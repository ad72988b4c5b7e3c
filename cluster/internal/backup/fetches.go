package backup

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// The sources of bytes, as the metric of fetched bytes names them.
const (
	fromStore = "store" // the object store
	fromPeer  = "peer"  // another replica
	fromDisk  = "disk"  // they were here already, and were compared
)

// fetchTable are the fetches of a node's replicas: those for an operation that has
// not ended, and those of snapshots that run.
type fetchTable struct {
	mu sync.Mutex
	of map[fetchKey]*fetching
}

// fetchKey has operation 0 for a snapshot that comes from the leader.
type fetchKey struct {
	group     base.GroupID
	operation uint64
}

// fetching is how far one is, in bytes; here may come from an earlier attempt.
type fetching struct {
	due, here atomic.Int64
	disk      prometheus.Counter
}

// begin notes an attempt that has to bring due bytes here, in place of an earlier one.
func (t *fetchTable) begin(k fetchKey, due int64, m Metrics) *fetching {
	f := &fetching{disk: m.FetchedFrom(fromDisk)}
	f.due.Store(due)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of == nil {
		t.of = map[fetchKey]*fetching{}
	}
	t.of[k] = f
	return f
}

func (t *fetchTable) remove(gone func(fetchKey) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.of {
		if gone(k) {
			delete(t.of, k)
		}
	}
}

// forgetEnded forgets the fetches for operations that have ended.
func (t *fetchTable) forgetEnded(v *meta.View) {
	t.remove(func(k fetchKey) bool {
		o := v.Operation(k.operation)
		return k.operation != 0 && k.operation < v.NextOperationID() && (o == nil || o.Finished())
	})
}

// Fetches calls fn with the progress, in bytes, of each replica's fetch for an operation.
func (n *Manager) Fetches(operation uint64, fn func(g base.GroupID, due, here int64)) {
	n.fetches.mu.Lock()
	defer n.fetches.mu.Unlock()
	for k, f := range n.fetches.of {
		if k.operation == operation {
			fn(k.group, f.due.Load(), f.here.Load())
		}
	}
}

// FetchesDue is how many bytes are to come, by shard.
func (n *Manager) FetchesDue() map[base.GroupID]int64 {
	t := &n.fetches
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[base.GroupID]int64, len(t.of))
	for k, f := range t.of {
		out[k.group] += max(f.due.Load()-f.here.Load(), 0)
	}
	return out
}

// note is the Progress of a Fetch; fetched bytes are counted where they come from.
func (f *fetching) note(n int64, fetched bool) {
	f.here.Add(n)
	if !fetched {
		f.disk.Add(float64(n))
	}
}

// countedSource counts the bytes that a source gives.
type countedSource struct {
	snapshot.Source
	bytes prometheus.Counter
}

// Open implements snapshot.Source.
func (s countedSource) Open(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	rc, err := s.Source.Open(ctx, name, offset)
	if err != nil {
		return nil, err
	}
	return countedBody{rc, s.bytes}, nil
}

type countedBody struct {
	io.ReadCloser
	bytes prometheus.Counter
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(float64(n))
	return n, err
}

// storeSource gives the files of a manifest from the object store.
func (r *Shard) storeSource(m *snapshot.Manifest) snapshot.Source {
	return countedSource{snapshot.StoreSource(r.node.opts.Objects, m), r.metrics.FetchedFrom(fromStore)}
}

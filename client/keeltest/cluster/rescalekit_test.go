package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

const rescaleKeys = 16

// rescaling is a cluster under a load that notices lost, doubled and reordered writes.
type rescaling struct {
	*cluster.Cluster
	t      *testing.T
	client *keel.Client
	list   *keel.List[int64]
	sum    *keel.Reducing[int64]
	// acked is how many batches were acknowledged; batch i appends i to every key.
	acked    atomic.Int64
	stopping atomic.Bool
	stopped  chan struct{}
}

func newRescaling(t *testing.T, o cluster.Options) *rescaling {
	r := &rescaling{Cluster: cluster.New(t, o), t: t, stopped: make(chan struct{})}
	r.reconnect()
	go func() {
		defer close(r.stopped)
		for !r.stopping.Load() {
			if err := r.round(); err != nil {
				if t.Context().Err() == nil {
					// A write that has timed out is still open, so the stacks show where it waits.
					_ = pprof.Lookup("goroutine").WriteTo(t.Output(), 1)
					t.Errorf("after %d batches to %v: %v", r.acked.Load(), r.Endpoints(), err)
				}
				return
			}
		}
	}()
	t.Cleanup(r.stopLoad)
	r.awaitWrites()
	return r
}

func (r *rescaling) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// round pipelines three batches and reads one key back.
func (r *rescaling) round() error {
	ctx, cancel := context.WithTimeout(r.t.Context(), testcluster.Wait)
	defer cancel()
	var open []*keel.Pending
	for i := range int64(3) {
		b := r.client.Batch()
		for k := range rescaleKeys {
			b.Add(r.list.AddOp(fmt.Sprint("k", k), r.acked.Load()+i), r.sum.AddOp(fmt.Sprint("k", k), 1))
		}
		open = append(open, b.Start(ctx))
	}
	for _, p := range open {
		if _, err := p.Wait(ctx); err != nil {
			return err
		}
	}
	want := r.acked.Add(int64(len(open)))
	got, _, err := r.sum.Get(ctx, fmt.Sprint("k", want%rescaleKeys))
	if err == nil && got != want {
		err = fmt.Errorf("read the sum %d", got)
	}
	return err
}

func (r *rescaling) stopLoad() {
	r.stopping.Store(true)
	<-r.stopped
}

func (r *rescaling) awaitWrites() {
	r.t.Helper()
	before := r.acked.Load()
	r.Nodes().Eventually("writes continue", func() error {
		if r.t.Failed() {
			r.t.FailNow()
		}
		if r.acked.Load() < before+6 {
			return errors.New("none was acknowledged")
		}
		return nil
	})
}

// node is the first running one.
func (r *rescaling) node() *node.Node { return r.Nodes().Node(r.Nodes().Running()[0]) }

// begin repeats a request while elections make the cluster refuse it.
func (r *rescaling) begin(req node.RescaleRequest) (plan *node.RescalePlan) {
	r.t.Helper()
	r.Nodes().Eventually("the "+req.Kind+" starts", func() (err error) {
		plan, err = r.node().Rescale(r.t.Context(), req)
		return err
	})
	return plan
}

func (r *rescaling) awaitEnd(id uint64) (last node.OperationInfo) {
	r.t.Helper()
	r.Nodes().Eventually("the operation ends", func() error {
		all, err := r.node().Operations(r.t.Context())
		if err != nil {
			return err
		}
		if last = all[id-1]; !last.Done {
			return fmt.Errorf("%+v", last)
		}
		return nil
	})
	return last
}

func (r *rescaling) do(req node.RescaleRequest) *node.RescalePlan {
	r.t.Helper()
	plan := r.begin(req)
	if plan.Operation != 0 {
		if op := r.awaitEnd(plan.Operation); op.Phase != meta.PhaseDone {
			r.t.Fatalf("%+v", op)
		}
	}
	return plan
}

func (r *rescaling) split(id base.GroupID) (child base.GroupID) {
	r.t.Helper()
	return r.do(node.RescaleRequest{Kind: meta.OperationSplit, Shard: id}).Shards[1]
}

func (r *rescaling) merge(a, b base.GroupID) {
	r.t.Helper()
	r.do(node.RescaleRequest{Kind: meta.OperationMerge, Shard: a, Other: b})
}

func (r *rescaling) addNode() base.NodeID {
	r.t.Helper()
	i := r.Add("")
	r.do(node.RescaleRequest{Kind: meta.OperationAdd, Node: testcluster.ID(i), RaftAddr: testcluster.Addr(i)})
	return testcluster.ID(i)
}

func (r *rescaling) shards() []node.ShardInfo {
	t, err := r.node().Topology(r.t.Context(), 0)
	r.must(err)
	return t.Shards
}

// verify stops the load and checks the data, the replicas and the data directories.
func (r *rescaling) verify() {
	r.t.Helper()
	if !r.stopping.Load() {
		r.awaitWrites()
	}
	r.stopLoad()
	for k := range rescaleKeys {
		got, err := r.list.Get(r.t.Context(), fmt.Sprint("k", k))
		r.must(err)
		if n := int(r.acked.Load()); len(got) != n || !slices.IsSorted(got) || len(slices.Compact(got)) != n {
			r.t.Fatalf("key %d has %d elements for %d batches, or some twice or out of order", k, len(got), n)
		}
	}
	r.Nodes().Eventually("the replicas agree", r.compareReplicas)
	r.Nodes().Eventually("nothing is left over", r.checkDirectories)
}

func (r *rescaling) compareReplicas() error {
	for _, s := range r.shards() {
		hashes, err := r.node().HashShard(r.t.Context(), s.ID)
		if err != nil {
			return err
		}
		for _, h := range hashes {
			if h.Error != "" {
				return fmt.Errorf("%s on %s: %s", s.ID, h.Node, h.Error)
			}
			if !bytes.Equal(h.Content, hashes[0].Content) || !bytes.Equal(h.Ops, hashes[0].Ops) {
				r.t.Fatalf("the replicas of %s differ: %+v", s.ID, hashes)
			}
		}
	}
	return nil
}

// checkDirectories wants one store per replica, and nothing of a split or merge.
func (r *rescaling) checkDirectories() error {
	for _, i := range r.Nodes().Running() {
		r.must(r.Nodes().Fatal(i))
		replicas := slices.DeleteFunc(r.shards(), func(s node.ShardInfo) bool {
			return !slices.ContainsFunc(s.Replicas, func(p node.ReplicaInfo) bool { return p.Node == testcluster.ID(i) })
		})
		for pattern, want := range map[string]int{"*/*": len(replicas), "*/*/store-*": len(replicas), "*/*/absorb-*": 0} {
			if found, err := filepath.Glob(filepath.Join(r.Nodes().Dir(i), "groups", pattern)); err != nil || len(found) != want {
				return fmt.Errorf("%d replicas have %v: %w", len(replicas), found, errors.Join(err, os.ErrExist))
			}
		}
	}
	return nil
}

// blockReplicas keeps a new node from creating replicas until the result is called.
func (r *rescaling) blockReplicas(i int) func() {
	path := filepath.Join(r.Nodes().Dir(i), "groups")
	r.must(os.WriteFile(path, nil, 0o600))
	return func() { r.must(os.Remove(path)) }
}

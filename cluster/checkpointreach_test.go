package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// mustCreateAt takes a checkpoint through a node, at the first attempt that starts.
func (k *checkpointKit) mustCreateAt(node int) (c *cluster.CheckpointInfo) {
	k.t.Helper()
	k.Eventually("a checkpoint starts", func() (err error) { // the system group may be electing
		if c, err = k.create(node); c != nil {
			return nil
		}
		return err
	})
	if c.Phase != meta.CheckpointCompleted {
		k.t.Fatalf("checkpoint through node %d: %+v", node, c.Checkpoint)
	}
	return c
}

func TestCheckpointAvoidsALostNodeThatGossipStillLists(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*checkpointKit, base.NodeID){
		"stopped": func(k *checkpointKit, id base.NodeID) {
			k.Stop(k.index(id))
			time.Sleep(100 * time.Millisecond)
		},
		"cut off": func(k *checkpointKit, id base.NodeID) {
			k.Net.Isolate(string(id), "n1", "n2", "n3")
			time.Sleep(4 * time.Second) // three ping intervals have passed
		},
	} {
		simulatedRun(t, name, func(t *testing.T) {
			k := newCheckpointKit(t, testcluster.Options{Shards: 2, Engine: "mem",
				Configure: func(_ int, o *cluster.Options) { o.Gossip = &rumour{nodes: 3} }})
			k.mustWrite(k.put("k", "v"))
			lost := k.mustCreate().Shards[0].Uploader
			other := (k.index(lost) + 1) % 3
			lose(k, lost)
			c := k.mustCreateAt(other)
			if slices.ContainsFunc(c.Shards, func(s *meta.CheckpointShard) bool { return s.Uploader == lost }) {
				t.Errorf("%s uploads: %+v", lost, c)
			}
		})
	}
}

// Nodes that were started without --join gossip with nobody.
func TestCheckpointsNeedNoGossip(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCheckpointKit(t, testcluster.Options{Nodes: 4, Shards: 4, Engine: "mem",
			Configure: func(_ int, o *cluster.Options) { o.Gossip = &rumour{} }})
		k.mustWrite(k.put("k", "v"))
		time.Sleep(20 * time.Second) // longer than the coordinator waits for an uploader that seems down
		first := k.mustCreateAt(0)
		for node := 1; node < 4; node++ {
			for i, s := range k.mustCreateAt(node).Shards {
				if was := first.Shards[i].Uploader; s.Uploader != was {
					t.Errorf("through node %d, %s uploads shard %s instead of %s", node, s.Uploader, s.Group, was)
				}
			}
		}
	})
}

func TestRollbackAndItsProgressNeedNoGossip(t *testing.T) {
	simulated(t, func(t *testing.T) {
		g := &gate{}
		k := newRollingKit(t, testcluster.Options{Engine: "mem", Configure: func(_ int, o *cluster.Options) {
			o.Gossip, o.Objects = &rumour{}, gatedStore{o.Objects, g}
		}})
		large(k.router, k.keys)
		n, was := k.checkpoint(), k.top.Incarnation
		k.more()
		g.shut(k.checkpointKit, n)
		defer g.lift()
		ended := make(chan error, 1)
		go func() {
			_, err := k.back(0, n, nil)
			ended <- err
		}()
		for node := range 3 {
			k.Eventually("the node tells of all three replicas", func() error {
				fetches, err := operationFetches(k.kit, node, meta.OperationRollback)
				if err != nil {
					return err
				}
				return begun(fetches, 2, nil)
			})
		}
		g.lift()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		k.renew(was)
		k.holds(n)
	})
}

package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

var splitFirstShard = cluster.RescaleRequest{Kind: meta.OperationSplit, Shard: 1}

func TestReadinessHoldsThroughSplitsMergesAndMoves(t *testing.T) {
	t.Parallel()
	m := &members{kit: newKit(t, testcluster.Options{})}
	spare := m.Add("")
	m.change(meta.OperationAdd, spare)
	m.WaitReady()

	var probes sync.WaitGroup
	done := make(chan struct{})
	defer probes.Wait()
	defer close(done)
	for _, i := range m.Running() {
		probes.Go(func() {
			for tick := time.Tick(time.Millisecond); ; {
				if ready, why := m.Node(i).Ready(); !ready {
					t.Errorf("%s is not ready: %s", testcluster.ID(i), why)
					return
				}
				select {
				case <-done:
					return
				case <-tick:
				}
			}
		})
	}
	for _, req := range []cluster.RescaleRequest{
		{Kind: meta.OperationMove, Shard: 1, Node: testcluster.ID(spare)},
		splitFirstShard,
		{Kind: meta.OperationSplit, Shard: 2},
		{Kind: meta.OperationMerge, Shard: 1, Other: 2},
	} {
		m.awaitOperation(m.begin(req), meta.PhaseDone, "")
	}
	m.awaitStatus("")
}

func TestReadinessWaitsOnlySoLongForANewShard(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{kit: newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) { o.ElectionTimeout = 500 * time.Millisecond }})}
		slow := m.Node(m.follower())
		release := slow.HoldOpenings()
		m.begin(splitFirstShard)
		m.awaitStatus("is not started yet")
		m.Leader(2)
		if ready, why := slow.Ready(); !ready {
			t.Fatalf("not ready while the new shard starts: %s", why)
		}
		slow.AgeSplit(2)
		m.Eventually("the node with the stuck shard is not ready", func() error {
			if ready, _ := slow.Ready(); ready {
				return errors.New("ready")
			}
			return nil
		})
		release()
		m.awaitStatus("")
	})
}

func TestReadinessAfterARestartIncludesAMissedSplit(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{kit: newKit(t, testcluster.Options{})}
		m.Stop(2)
		m.awaitOperation(m.begin(splitFirstShard), meta.PhaseDone, "")
		m.Start(2)
		m.Eventually("the node is ready with both shards", func() error {
			groups := len(m.groupsOn(2))
			if ready, why := m.Node(2).Ready(); !ready || groups != 3 {
				return fmt.Errorf("%d groups: %s", groups, why)
			}
			return nil
		})
		if child := m.groupsOn(2)[2]; !child.Ready {
			t.Errorf("the node is ready before the new shard: %+v", child)
		}
	})
}

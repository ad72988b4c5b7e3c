package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/objectstore/fault"
	"github.com/keelstate/keelstate/snapshot"
)

func lostNodes(nodes ...int) (req cluster.RecoverRequest) {
	for _, i := range nodes {
		req.Lost = append(req.Lost, testcluster.ID(i))
	}
	return req
}

func dryRun(req cluster.RecoverRequest) cluster.RecoverRequest {
	req.DryRun = true
	return req
}

func (m *members) requestRecovery(req cluster.RecoverRequest) (plan *cluster.RecoveryPlan) {
	m.t.Helper()
	m.Eventually("the recovery is accepted", func() (err error) {
		plan, err = m.Node(m.via).Recover(m.ctx(), req)
		return err
	})
	return plan
}

func (m *members) recoverFrom(req cluster.RecoverRequest) *cluster.RecoveryPlan {
	m.t.Helper()
	plan := m.requestRecovery(req)
	m.awaitPhase(plan.Operation, meta.PhaseDone, "")
	return plan
}

func (m *members) refusesRecovery(req cluster.RecoverRequest, text string) {
	m.t.Helper()
	m.kit.refuses(text, func() error {
		_, err := m.Node(m.via).Recover(m.ctx(), req)
		return err
	})
}

// awaitReplicated waits until every running replica has applied what was written so far.
func (m *members) awaitReplicated() {
	m.t.Helper()
	want := map[base.GroupID]uint64{}
	for _, i := range m.Running() {
		for _, g := range m.groupsOn(i) {
			want[g.Group] = max(want[g.Group], g.Commit)
		}
	}
	m.Eventually("all replicas have all entries", func() error {
		for _, i := range m.Running() {
			for _, g := range m.groupsOn(i) {
				if g.Commit < want[g.Group] {
					return fmt.Errorf("%+v", g)
				}
			}
		}
		return nil
	})
}

func (m *members) lose(nodes ...int) cluster.RecoverRequest {
	m.t.Helper()
	for _, i := range nodes {
		m.Stop(i)
	}
	m.via = m.Running()[0]
	return lostNodes(nodes...)
}

// sources condenses the shards of a plan; "!" marks those that may lose writes.
func sources(plan *cluster.RecoveryPlan) string {
	var out []string
	for _, s := range plan.Steps {
		out = append(out, s.From+map[bool]string{true: "!"}[s.MayLoseWrites])
	}
	return strings.Join(out, " ")
}

func (m *members) wantSources(plan *cluster.RecoveryPlan, want string) {
	m.t.Helper()
	if got := sources(plan); got != want {
		m.t.Fatalf("the groups continue from %q, not %q: %+v", got, want, plan)
	}
}

func TestOneSurvivorOfThreeBecomesTheClusterAgain(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		m := &members{newKit(t, testcluster.Options{Engine: engine, Shards: 6, Configure: calm}), 0}
		m.putAll(1)
		m.awaitReplicated()
		before, version := m.topology(), m.putKey("last", 1)
		req := m.lose(1, 2)
		m.Restart(0) // now the writes are only in its log, and it cannot know that they are committed

		m.wantSources(m.requestRecovery(dryRun(req)), strings.TrimSpace(strings.Repeat("replica! ", 7)))
		if now := m.topology(); now.Incarnation != before.Incarnation || m.Node(0).Leads(base.SystemGroup) {
			t.Fatalf("the dry run has changed the cluster: %+v", now)
		}
		plan := m.requestRecovery(req)
		m.Restart(0)
		m.awaitPhase(plan.Operation, meta.PhaseDone, "")
		m.wantAll(1)
		if again := m.putKey("last", 2); again <= version {
			t.Fatalf("version %d was given again as %d", version, again)
		}
		after := m.topology()
		old := cluster.Route{Group: after.Shards[0].ID, Epoch: after.Shards[0].Epoch, Incarnation: before.Incarnation}
		_, err := m.Node(0).Read(m.ctx(), &cluster.ReadRequest{Route: old, Queries: []state.Query{{State: m.values, Kind: state.QueryGet, Key: []byte("k")}}})
		if !errors.Is(err, base.ErrIncarnation) || !strings.Contains(err.Error(), "recovered") {
			t.Fatalf("a read of the former incarnation: %v", err)
		}
		if _, err := m.Node(0).KeepAliveSession(m.ctx(), m.session); !errors.Is(err, base.ErrSessionEnded) {
			t.Fatalf("a session of the former incarnation: %v", err)
		}
		if repeated := m.requestRecovery(req); repeated.Operation != 0 || repeated.Incarnation != after.Incarnation {
			t.Fatalf("the same request again: %+v", repeated)
		}

		_, err = m.Node(0).SystemSnapshot()
		m.noError(err)
		m.Restart(0)
		for _, i := range []int{1, 2} {
			m.emptyDisk(i)
			m.reshape(nodeChange(meta.OperationAdd, i))
		}
		rebalance := m.begin(cluster.RescaleRequest{Kind: meta.OperationRebalance})
		for lacking := len(after.Shards); lacking > 0; lacking-- { // each move has its own time limit
			eventually(t, "a further shard has three replicas", func() bool {
				whole := func(s cluster.ShardInfo) bool { return len(s.Replicas) == 3 }
				return len(slices.DeleteFunc(m.topology().Shards, whole)) < lacking
			})
		}
		m.awaitPhase(rebalance, meta.PhaseDone, "")
		m.awaitStatus("")
		m.lose(0)
		m.wantAll(1)
	})
}

func TestLostNodesStayBanned(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 0}
		m.awaitStatus("")
		m.recoverFrom(m.lose(1, 2))
		m.putAll(2)
		for _, i := range []int{1, 2} {
			m.Start(i)
			m.awaitRemoved(i)
		}
		m.Stop(0) // they are a majority of the cluster that they remember, and nobody is there to tell them
		m.restartAll()
		m.awaitRemoved(1)
		m.awaitRemoved(2)
		m.Start(0)
		m.wantAll(2)
	})
}

func TestRecoveryRefusesWrongLists(t *testing.T) {
	simulated(t, func(t *testing.T) {
		build := 3
		m := &members{newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) { o.MaxClusterVersion = build }}), 0}
		m.putAll(1)
		m.awaitReplicated()
		m.refusesRecovery(lostNodes(), "name the nodes")
		m.refusesRecovery(lostNodes(0), "node n1 is alive")
		m.refusesRecovery(lostNodes(1, 2), "node n2 is alive")
		m.refusesRecovery(lostNodes(8), `"n9" is not a node`)
		m.emptyDisk(1) // a process without the node's data is not the node
		req := m.lose(2)
		req.Lost = append(req.Lost, "n2")
		m.refusesRecovery(req, "restart it with the new build")
		build = 0
		m.Restart(0)
		m.refusesRecovery(lostNodes(1), "node n3 does not answer")
		if plan := m.requestRecovery(dryRun(req)); !strings.Contains(strings.Join(plan.Notes, ";"), "from 3 to 4") || m.Node(0).Identity().Version != 3 {
			t.Fatalf("at cluster version 3: %+v, %+v", plan, m.Node(0).Identity())
		}
		m.recoverFrom(req)
		m.wantAll(1)
	})
}

func TestRecoveryLeavesHealthyShardsWhole(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]int{"the system group has a majority": {3, 4}, "it has none": {0, 3, 4}} {
		simulatedRun(t, name, func(t *testing.T) {
			m := &members{newKit(t, testcluster.Options{Nodes: 5, Shards: 5}), 0}
			m.putAll(1)
			m.awaitStatus("")
			m.awaitReplicated()
			req := m.lose(lost...)
			healthy, gone := map[base.GroupID]bool{}, map[base.GroupID]bool{}
			before := m.topology()
			for _, s := range before.Shards {
				left := slices.DeleteFunc(slices.Clone(s.Replicas), func(r cluster.ReplicaInfo) bool { return slices.Contains(req.Lost, r.Node) })
				healthy[s.ID], gone[s.ID] = len(left) >= 2, len(left) == 0
			}
			want := func(key string) uint64 {
				id := m.shardOfKey(before, key).ID
				if healthy[id] {
					return 2
				} else if gone[id] {
					return 0
				}
				return 1
			}
			for i := range spreadKeys {
				if want(spreadKey(i)) == 2 {
					m.putKey(spreadKey(i), 2)
				}
			}
			req.AllowEmpty, m.via = true, m.Running()[1]
			kept := 0
			for _, s := range m.recoverFrom(req).Steps[1:] {
				if (s.Next == s.Group) != healthy[s.Group] || s.MayLoseWrites == healthy[s.Group] {
					t.Errorf("healthy: %v, and the plan is %+v", healthy[s.Group], s)
				} else if healthy[s.Group] {
					kept++
				}
			}
			if kept == 0 || kept == len(before.Shards) {
				t.Fatalf("the placement has %d healthy shards; the test needs both kinds", kept)
			}
			m.restartAll()
			for i := range spreadKeys {
				if got := m.valueOf(spreadKey(i)); got != want(spreadKey(i)) {
					t.Errorf("%s is %d, not %d", spreadKey(i), got, want(spreadKey(i)))
				}
			}
			m.putAll(3)
		})
	}
}

// newUnreplicated returns three nodes with one shard each, and the test's view of the shard on n3.
func newUnreplicated(t *testing.T, engine string) (k *checkpointKit, m *members, want func(onN3, elsewhere uint64)) {
	k = newCheckpointKit(t, testcluster.Options{Engine: engine, Shards: 3, Replication: 1})
	m = &members{k.kit, 0}
	before := m.topology()
	return k, m, func(onN3, elsewhere uint64) {
		t.Helper()
		for i := range spreadKeys {
			want := elsewhere
			if m.shardOfKey(before, spreadKey(i)).Replicas[0].Node == "n3" {
				want = onN3
			}
			if got := m.valueOf(spreadKey(i)); got != want {
				t.Fatalf("%s is %d, not %d", spreadKey(i), got, want)
			}
		}
	}
}

// loseMetadata takes a range, because one request can make two checkpoints if the
// outcome of its first proposal is unknown.
func (k *checkpointKit) loseMetadata(first, last uint64) {
	k.t.Helper()
	for number := first; number <= last; number++ {
		if err := k.objects.Delete(k.ctx(), snapshot.MetadataKey(k.Node(0).Identity().Cluster, number)); err != nil {
			k.t.Fatal(err)
		}
	}
}

// failFetchesOfARecovery lets a recovery check a checkpoint, but not build from it.
func (k *checkpointKit) failFetchesOfARecovery() {
	k.faults(func(op fault.Op, _ string) fault.Fault {
		for i := range 3 {
			if n := k.Get(i); n != nil && op == fault.OpGet {
				if top, err := n.Topology(context.Background(), 0); err == nil && top.Incarnation != 0 {
					return fault.Fault{Err: fault.Trouble("away")}
				}
			}
		}
		return fault.Fault{}
	})
}

func stepFrom(t *testing.T, plan *cluster.RecoveryPlan, from string) recovery.Step {
	t.Helper()
	i := slices.IndexFunc(plan.Steps, func(s recovery.Step) bool { return s.From == from })
	if i < 0 {
		t.Fatalf("nothing continues from %s: %+v", from, plan)
	}
	return plan.Steps[i]
}

func TestOneLostShardContinuesFromTheNewestWholeCheckpoint(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		k, m, want := newUnreplicated(t, engine)
		m.putAll(1)
		whole := k.mustCreate()
		m.putAll(2)
		k.loseMetadata(whole.Number+1, k.mustCreate().Number)
		m.putAll(3)
		req := m.lose(2)

		k.faults(func(fault.Op, string) fault.Fault { return fault.Fault{Err: fault.Trouble("away")} })
		m.refusesRecovery(req, "restore access to the object store")
		k.failFetchesOfARecovery()
		plan := m.requestRecovery(req)
		if s := stepFrom(t, plan, recovery.FromCheckpoint); s.Checkpoint != whole.Number || !strings.Contains(strings.Join(plan.Notes, ";"), "is damaged") {
			t.Fatalf("%+v", plan)
		}
		m.awaitPhase(plan.Operation, meta.PhaseRecoverRebuild, "cannot build")
		m.refuses(splitOf(stepFrom(t, plan, recovery.FromMajority).Next), "is being recovered")
		k.faults(func(fault.Op, string) fault.Fault { return fault.Fault{} })
		m.restartAll()
		m.awaitPhase(plan.Operation, meta.PhaseDone, "")
		want(1, 3)

		m.putAll(4)
		after := k.mustCreate()
		m.putAll(5)
		m.rollBackTo(after.Number)
		m.wantAll(4)
	})
}

func TestShardLostAfterARestoreContinuesFromTheRestoredCheckpoint(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		old, m, _ := newUnreplicated(t, engine)
		eventually(t, "each shard's clock has left 0, which means that there was no write", func() bool {
			m.putAll(1)
			return !slices.ContainsFunc(m.topology().Shards, func(s cluster.ShardInfo) bool {
				hashes, err := m.Node(0).HashShard(m.ctx(), s.ID)
				return err != nil || hashes[0].ClockMs == 0
			})
		})
		taken := old.mustCreate()
		k := old.sharing(testcluster.Options{Engine: engine, Shards: 3, Replication: 1})
		k.restored(snapshot.MetadataKey(old.Node(0).Identity().Cluster, taken.Number))
		m = &members{k.kit, 0}
		before := m.topology()
		m.putAll(2)

		req := m.lose(2)
		// A new leader's clock starts at the restored one, so its first writes may not be stamped later.
		eventually(t, "a kept shard has a newer write", func() bool {
			for i := range spreadKeys {
				if m.shardOfKey(before, spreadKey(i)).Replicas[0].Node != "n3" {
					m.putKey(spreadKey(i), 2)
				}
			}
			plan := m.requestRecovery(dryRun(req))
			return plan.Steps[1].LastWriteMs > stepFrom(t, plan, recovery.FromCheckpoint).LastWriteMs
		})
		plan := m.recoverFrom(req)
		lost, kept := stepFrom(t, plan, recovery.FromCheckpoint), plan.Steps[1]
		if !lost.Restored || lost.Checkpoint != taken.Number || lost.LastWriteMs == 0 ||
			lost.LastWriteMs >= kept.LastWriteMs {
			t.Fatalf("%+v", plan)
		}
		m.restartAll()
		for i := range spreadKeys {
			want := map[bool]uint64{true: 1, false: 2}[m.shardOfKey(before, spreadKey(i)).Replicas[0].Node == "n3"]
			if got := m.valueOf(spreadKey(i)); got != want {
				t.Fatalf("%s is %d, not %d", spreadKey(i), got, want)
			}
		}
	})
}

func (m *members) rollBackTo(number uint64) {
	m.t.Helper()
	var last *cluster.RollbackInfo
	err := m.Node(m.via).Rollback(m.ctx(), cluster.RollbackRequest{Checkpoint: number}, func(r *cluster.RollbackInfo) error {
		last = r
		return nil
	})
	if err != nil || last.Phase != meta.PhaseDone {
		m.t.Fatalf("rolling back: %+v, %v", last, err)
	}
}

func TestRecoveryDoesNotBringBackWhatARollbackHasUndone(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k, m, want := newUnreplicated(t, "mem")
		m.putAll(1)
		first := k.mustCreate()
		m.putAll(2)
		k.mustCreate()
		m.rollBackTo(first.Number)
		m.putAll(3)
		m.recoverFrom(m.lose(2))
		want(1, 3)
	})
}

func TestShardWithoutASourceIsEmptiedOnlyOnRequest(t *testing.T) {
	simulated(t, func(t *testing.T) {
		_, m, want := newUnreplicated(t, "mem")
		m.putAll(1)
		req := m.lose(2)
		stepFrom(t, m.requestRecovery(dryRun(req)), recovery.FromNothing)
		m.refusesRecovery(req, "--allow-empty")
		m.Start(2)
		want(1, 1)
		m.lose(2)
		req.AllowEmpty = true
		m.recoverFrom(req)
		want(0, 1)
	})
}

func TestRecoveryWhoseSourceIsLostIsPlannedAgain(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k, m, want := newUnreplicated(t, "mem")
		m.putAll(1)
		only := k.mustCreate()
		m.putAll(2)
		req := m.lose(2)
		k.failFetchesOfARecovery()
		first := m.requestRecovery(req)
		m.awaitPhase(first.Operation, meta.PhaseRecoverRebuild, "cannot build")
		k.loseMetadata(1, only.Number)
		k.faults(func(fault.Op, string) fault.Fault { return fault.Fault{} })
		req.AllowEmpty = true
		m.recoverFrom(req)
		m.awaitPhase(first.Operation, meta.PhaseFailed, "ended by the recovery")
		want(0, 2)
	})
}

func TestSurvivorThatMissedACheckpointIsRefused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCheckpointKit(t, testcluster.Options{Gossip: true})
		m := &members{k.kit, 1}
		m.awaitStatus("")
		m.Stop(0)
		m.putAll(1)
		m.Eventually("a checkpoint completes without n1", func() error {
			if c, err := k.create(1); err != nil || c.Phase != meta.CheckpointCompleted {
				return fmt.Errorf("%+v, %w", c, err)
			}
			return nil
		})
		m.Stop(1)
		m.Stop(2)
		m.Start(0)
		m.refusesRecovery(m.lose(1, 2), "cluster init --restore")
	})
}

// The only copy is on a survivor that missed its move. That one restarts, which ends its
// hold, and then learns of the move before it learns of the recovery.
func TestRestartedSurvivorKeepsASourceThatHadMovedAway(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 5}), 0}
		m.putAll(1)
		m.awaitStatus("")
		m.awaitReplicated()
		var holders, free []int
		for _, i := range m.Running() {
			if len(m.groupsOn(i)) > 1 {
				holders = append(holders, i)
			} else {
				free = append(free, i)
			}
		}
		source, target, coordinator := holders[0], free[0], free[1]
		m.Stop(source)
		m.via = coordinator
		m.reshape(cluster.RescaleRequest{Kind: meta.OperationMove, Shard: 1, From: testcluster.ID(source), Node: testcluster.ID(target)})
		req := m.lose(holders[1], holders[2], target)
		m.noError(m.Node(coordinator).CompactSystem())
		m.Start(source)
		m.Node(source).MuteGroup(base.SystemGroup)
		plan := m.requestRecovery(req)
		m.wantSources(plan, "replica! replica!")

		m.Stop(source)
		from, to := string(testcluster.ID(coordinator)), string(testcluster.ID(source))
		m.Net.SetDelay(from, to, 100*time.Millisecond, 0) // between the snapshot and the entries after it
		m.Start(source)
		m.Eventually("the source learns of the recovery", func() error {
			if top, err := m.Node(source).Topology(m.ctx(), 0); err != nil || top.Incarnation != plan.Incarnation {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
		m.Net.SetDelay(from, to, 0, 0)
		m.awaitPhase(plan.Operation, meta.PhaseDone, "")
		m.wantAll(1)
	})
}

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/raftfsm"
)

// Recoveries in the middle of a split, merge or move.

// phaseWatcher calls a function on the goroutine that drives an operation, before its first
// step in each phase.
type phaseWatcher struct {
	slog.Handler
	at *atomic.Pointer[func(phase string)]
}

func (w phaseWatcher) Enabled(context.Context, slog.Level) bool { return true }

func (w phaseWatcher) WithAttrs(a []slog.Attr) slog.Handler {
	return phaseWatcher{w.Handler.WithAttrs(a), w.at}
}

func (w phaseWatcher) Handle(ctx context.Context, r slog.Record) error {
	if f := w.at.Load(); f != nil && r.Message == "an operation has reached a phase" {
		r.Attrs(func(a slog.Attr) bool {
			if a.Key == "phase" {
				(*f)(a.Value.String())
			}
			return true
		})
	}
	if !w.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return w.Handler.Handle(ctx, r)
}

type midway struct {
	*members
	at *atomic.Pointer[func(phase string)]
}

func newMidway(t *testing.T, o testcluster.Options) *midway {
	at := &atomic.Pointer[func(string)]{}
	configure := o.Configure
	o.Configure = func(i int, o *cluster.Options) {
		o.Logger = slog.New(phaseWatcher{o.Logger.Handler(), at})
		if configure != nil {
			configure(i, o)
		}
	}
	m := &midway{&members{newKit(t, o), 0}, at}
	m.putAll(1)
	m.awaitStatus("")
	m.awaitReplicated()
	return m
}

// interrupt starts an operation and calls cut when it reaches a phase. Without the system group, the step of that
// phase is tried only once, so a test that waits for it needs calm leaders.
func (m *midway) interrupt(req cluster.RescaleRequest, phase string, cut func()) (operation uint64) {
	m.t.Helper()
	var once sync.Once
	var reached atomic.Bool
	begun := make(chan struct{}) // a cut before that would lose the reply
	f := func(now string) {
		if now == phase {
			<-begun
			once.Do(cut)
			reached.Store(true)
		}
	}
	m.at.Store(&f)
	func() {
		defer close(begun)
		operation = m.begin(req)
	}()
	eventually(m.t, "the operation reaches the phase "+phase, reached.Load)
	return operation
}

func (m *midway) mute(group base.GroupID, nodes ...int) func() {
	return func() {
		for _, i := range nodes {
			m.Node(i).MuteGroup(group)
		}
	}
}

func (m *midway) awaitEpoch(node int, shard base.GroupID, epoch base.Epoch) {
	m.t.Helper()
	m.Eventually(fmt.Sprintf("%s has epoch %d", shard, epoch), func() error {
		for _, g := range m.groupsOn(node) {
			if g.Group == shard && g.Epoch >= epoch {
				return nil
			}
		}
		return errors.New("not yet")
	})
}

// stallMove leaves a move from n1 to a new node with its learner in the shard's record.
func (m *midway) stallMove(shard base.GroupID) (operation uint64) {
	m.t.Helper()
	operation, _ = m.stall(cluster.RescaleRequest{Kind: meta.OperationMove, Shard: shard, From: "n1", Node: "n4"})
	return operation
}

// stall returns the shard whose move is stuck. An operation with several moves passes over a shard that is in an
// election, so this need not be the first.
func (m *midway) stall(req cluster.RescaleRequest) (operation uint64, stuck cluster.ShardInfo) {
	m.t.Helper()
	added := m.Add("")
	m.reshape(nodeChange(meta.OperationAdd, added))
	m.noError(os.WriteFile(filepath.Join(m.Dir(added), "groups"), nil, 0o600)) // it cannot create replicas
	operation = m.begin(req)
	eventually(m.t, "a shard has a learner", func() bool {
		for _, stuck = range m.topology().Shards {
			if len(stuck.Replicas) == 4 {
				return true
			}
		}
		return false
	})
	return operation, stuck
}

// recoverOnN1 loses all other nodes, and checks that the result can be reshaped again.
func (m *midway) recoverOnN1() {
	m.t.Helper()
	req := m.lose(m.Running()[1:]...)
	m.at.Store(nil)
	m.Restart(0)
	m.recoverFrom(req)
	m.wantAll(1)
	m.reshape(splitOf(m.topology().Shards[0].ID))
	shards := m.topology().Shards
	m.reshape(mergeOf(shards[0].ID, shards[1].ID))
	m.restartAll()
	m.wantAll(1)
	m.Eventually("the files of former shards are deleted", func() error {
		if dirs, err := os.ReadDir(filepath.Join(m.Dir(0), "groups")); err != nil || len(dirs) != len(m.topology().Shards) {
			return fmt.Errorf("%v, %w", dirs, err)
		}
		return nil
	})
}

func TestRecoveryInTheMiddleOfAnOperation(t *testing.T) {
	t.Parallel()
	const system = base.SystemGroup
	for name, interrupt := range map[string]func(m *midway){
		"split applied and not published": func(m *midway) {
			m.interrupt(splitOf(1), meta.PhaseSplit, m.mute(system, 0, 1, 2))
			m.awaitEpoch(0, 1, 2)
		},
		"split published and not in the survivor's log": func(m *midway) {
			m.awaitPhase(m.interrupt(splitOf(1), meta.PhaseSplit, m.mute(1, 0)), meta.PhaseDone, "")
		},
		"split that the survivor's metadata never saw": func(m *midway) {
			m.mute(system, 0)()
			m.via = 1
			m.reshape(splitOf(1))
			m.awaitEpoch(0, 1, 2)
		},
		"merge frozen": func(m *midway) {
			m.interrupt(mergeOf(1, 2), meta.PhaseAbsorb, func() { m.mute(1, 0, 1, 2)(); m.mute(system, 0, 1, 2)() })
		},
		"merge applied and not published": func(m *midway) {
			m.interrupt(mergeOf(1, 2), meta.PhaseAbsorb, m.mute(system, 0, 1, 2))
			m.awaitEpoch(0, 1, 2)
		},
		"merge published and not in the survivor's log": func(m *midway) {
			m.awaitPhase(m.interrupt(mergeOf(1, 2), meta.PhaseAbsorb, m.mute(1, 0)), meta.PhaseDone, "")
			eventually(m.t, "the survivor has deleted the right shard", func() bool {
				_, err := os.Stat(filepath.Join(m.Dir(0), "groups", "2"))
				return errors.Is(err, os.ErrNotExist)
			})
		},
		"move away from the survivor": func(m *midway) { m.stallMove(2) },
		"replication being raised":    func(m *midway) { m.stall(setReplication(4)) },
		"replication being lowered": func(m *midway) {
			m.interrupt(setReplication(1), meta.PhaseMove, m.mute(system, 0, 1, 2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachEngine(t, func(t *testing.T, engine string) {
				m := newMidway(t, testcluster.Options{Engine: engine, Shards: 2, Configure: calm})
				interrupt(m)
				m.recoverOnN1()
			})
		})
	}
}

// The shard has a majority and serves, but the system group has lost its own in the middle of the split.
func TestHealthyShardInTheMiddleOfASplitLosesNoWrite(t *testing.T) {
	t.Parallel()
	m := newMidway(t, testcluster.Options{Nodes: 5, Configure: calm})
	top := m.topology()
	var holders, others []int
	for i := range 5 {
		if len(m.groupsOn(i)) > 1 && len(holders) < 2 {
			holders = append(holders, i)
		} else {
			others = append(others, i)
		}
	}
	m.interrupt(splitOf(1), meta.PhaseSplit, m.mute(base.SystemGroup, 0, 1, 2, 3, 4))
	m.awaitEpoch(holders[0], 1, 2)
	req := m.lose(others...)
	m.restartAll()

	key := ""
	for i := 0; key == ""; i++ {
		if m.groupOfKey(top, spreadKey(i)) < 64 {
			key = spreadKey(i)
		}
	}
	var acked atomic.Uint64
	var refusals [2]atomic.Pointer[base.Error]
	var stop atomic.Bool
	var wg sync.WaitGroup
	pace := time.NewTicker(time.Millisecond)
	defer pace.Stop()
	wg.Go(func() {
		for n := uint64(2); !stop.Load(); n++ {
			done := make(chan raftfsm.Result, 1)
			put := m.put(key, strconv.FormatUint(n, 10))
			m.Node(holders[n%2]).Submit(t.Context(), cluster.Route{Group: 1, Epoch: 2}, &raftfsm.Request{Mutations: []raftfsm.Mutation{{Mutation: put}}},
				func(r raftfsm.Result) { done <- r })
			res := <-done
			if refusals[n%2].Store(res.Err); res.Err == nil {
				acked.Store(n)
			}
			<-pace.C
		}
	})
	defer wg.Wait()
	defer stop.Store(true)
	m.Eventually("the lower half takes writes", func() error {
		if acked.Load() == 0 {
			return fmt.Errorf("its replicas answer %w and %w", refusals[0].Load(), refusals[1].Load())
		}
		return nil
	})
	m.wantSources(m.recoverFrom(req), "replica! replica replica")
	if got := m.valueOf(key); got < acked.Load() {
		t.Fatalf("%d was acknowledged, and the value is %d", acked.Load(), got)
	}
	m.putKey(key, 1)
	m.wantAll(1)
}

// A shard that a recovery is about to replace would acknowledge writes that its plan has not seen.
func TestRestartedSurvivorsKeepAHeldShardClosed(t *testing.T) {
	t.Parallel()
	m := newMidway(t, testcluster.Options{Shards: 2})
	req := m.lose(2)
	holdAndRestart := func() {
		for _, i := range m.Running() {
			m.noError(m.Node(i).HoldForRecovery(1, 1))
		}
		for _, i := range m.Running() {
			m.Restart(i)
		}
		eventually(t, "the other shard serves", func() bool { return m.Node(0).Leads(2) || m.Node(1).Leads(2) })
		for _, i := range m.Running() {
			if _, err := m.Node(i).AppliedCommand(1); err == nil {
				t.Fatalf("the held shard runs on node %d", i)
			}
		}
	}
	holdAndRestart()
	for _, i := range m.Running() {
		m.noError(m.Node(i).HoldForRecovery(0)) // the coordinator gives up
	}
	m.putAll(2)

	holdAndRestart()
	m.wantSources(m.recoverFrom(req), "majority replica! majority")
	m.wantAll(2)
	eventually(t, "the hold is removed", func() bool {
		_, err := os.Stat(filepath.Join(m.Dir(0), "HOLD"))
		return errors.Is(err, os.ErrNotExist)
	})
}

func TestAHoldIsStoredOnlyFromClusterVersion5(t *testing.T) {
	for version, stored := range map[int]bool{meta.Version4: false, meta.Version5: true} {
		simulatedRun(t, fmt.Sprint(version), func(t *testing.T) {
			k := newKit(t, testcluster.Options{Nodes: 1,
				Configure: func(_ int, o *cluster.Options) { o.MaxClusterVersion = version }})
			if err := k.Node(0).HoldForRecovery(1, 1); err != nil {
				t.Fatal(err)
			}
			_, err := os.Stat(filepath.Join(k.Dir(0), "HOLD"))
			if got := k.Node(0).Identity().Version; stored != (err == nil) || got != version {
				t.Fatalf("the directory has version %d; its hold: %v", got, err)
			}
		})
	}
}

func TestHealthyShardInTheMiddleOfAMoveKeepsItsGroup(t *testing.T) {
	t.Parallel()
	m := newMidway(t, testcluster.Options{})
	move := m.stallMove(1)
	m.wantSources(m.recoverFrom(m.lose(1)), "majority majority")
	m.awaitPhase(move, meta.PhaseFailed, "ended by the recovery")
	if s := m.topology().Shards[0]; s.ID != 1 || len(s.Replicas) != 2 {
		t.Fatalf("%+v", s)
	}
	m.wantAll(1)
}

func TestDrainContinuesWhenAShardLosesItsQuorumDuringItsMove(t *testing.T) {
	t.Parallel()
	m := newMidway(t, testcluster.Options{Nodes: 5, Shards: 5})
	drain, stuck := m.stall(nodeChange(meta.OperationDrain, 0))
	var others []int
	for i := 1; i < 5; i++ {
		if slices.ContainsFunc(stuck.Replicas, func(r cluster.ReplicaInfo) bool { return r.Node == testcluster.ID(i) }) {
			others = append(others, i)
			m.Stop(i)
		}
	}
	m.noError(os.Remove(filepath.Join(m.Dir(5), "groups")))
	m.awaitOperation(drain, meta.PhaseMove, "recover --lost")
	onFirstNode := func() (shards []base.GroupID) {
		for _, s := range m.topology().Shards {
			if slices.ContainsFunc(s.Replicas, func(r cluster.ReplicaInfo) bool { return r.Node == "n1" }) {
				shards = append(shards, s.ID)
			}
		}
		return shards
	}
	eventually(t, "the other shards have left the node", func() bool {
		return slices.Equal(onFirstNode(), []base.GroupID{stuck.ID})
	})
	for _, i := range others {
		m.Start(i)
	}
	m.awaitOperation(drain, meta.PhaseDone, "")
	m.awaitReplicas(3)
	m.wantAll(1)
}

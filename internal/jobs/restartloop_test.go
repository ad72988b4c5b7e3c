package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

var orders = Key{"flink", "jobs", fmt.Sprintf("%032x", 1)}

// node leads the system group and the only shard. It runs in simulated time.
type node struct {
	loopback
	*kit
	machine    *raftfsm.Machine
	state      engine.FamilyID
	index, seq uint64
	// wrong is the error of the wall clock.
	wrong time.Duration
}

func newNode(t *testing.T) *node {
	n := &node{kit: newKit(t)}
	n.m = New(n, Options{NodeID: "n1", Logger: slog.New(slog.DiscardHandler)})
	store, err := mem.NewDriver().Open(t.TempDir())
	n.must(err)
	n.machine, err = raftfsm.Open(store, raftfsm.Options{OnFatal: func(err error) { t.Error(err) }})
	n.must(err)
	t.Cleanup(func() { n.must(n.machine.Close()) })
	groups := n.view().Cluster().KeyGroups
	n.must(n.log(raftfsm.AppendInit(nil, raftfsm.Init{Group: 1, Range: keygroup.FullRange(groups), M: groups,
		Epoch: 1, Birth: 1, ClockMs: n.WallMs()})))
	n.state = engine.FamilyID(n.view().State(orders.Keyspace, orders.State).ID)
	n.must(n.log(raftfsm.AppendDeclare(nil, []state.Declaration{{ID: n.state, Keyspace: orders.Keyspace,
		Name: orders.State, Kind: state.KindBranched, KeyType: keygroup.String, ValueType: keygroup.Bytes,
		CodecVersion: 1}})))
	return n
}

func (n *node) View() (*meta.View, error)                        { return n.view(), nil }
func (n *node) System() (System, error)                          { return system{view: n.view()}, nil }
func (n *node) LeaderHint(base.GroupID) base.NodeID              { return "n1" }
func (n *node) Shards() []Shard                                  { return []Shard{n} }
func (n *node) WallMs() uint64                                   { return uint64(time.Now().Add(n.wrong).UnixMilli()) }
func (n *node) InOffice() bool                                   { return true }
func (n *node) StateSizes([]*meta.Declaration) map[uint32]uint64 { return nil }
func (n *node) Suspect(err error) error                          { return err }

func (n *node) JobsView(context.Context, bool) (*raftfsm.ReadView, error) {
	return n.machine.ReadView(1, 0)
}

func (n *node) WriteOwn(req *raftfsm.Request) error {
	encoded, err := raftfsm.AppendRequest(nil, req)
	n.must(err)
	return n.log(raftfsm.AppendWrite(nil, uint64(time.Now().UnixMilli()), 0, encoded))
}

func (n *node) log(command []byte) error {
	n.index++
	out := n.machine.ApplyBatch([]raftfsm.Entry{{Index: n.index, Term: 1, Command: command}})[0]
	if out.Err != nil || len(out.Results) == 0 {
		return out.Err
	}
	return out.Results[0].Failure()
}

type system struct {
	System
	view *meta.View
}

func (s system) Sync(context.Context) (*meta.View, error) { return s.view, nil }

// call is one of the job's only task.
func (n *node) call(call branch.Call) {
	n.t.Helper()
	key := []byte("k")
	group, err := keygroup.GroupOfKey(keygroup.String, key, n.view().Cluster().KeyGroups)
	n.must(err)
	n.seq++
	req := &raftfsm.Request{Epoch: 1, Session: 1, Seq: n.seq, Prev: n.seq - 1, Floor: n.seq,
		Mutations: []raftfsm.Mutation{{Mutation: state.Mutation{State: n.state, Op: state.OpBranch, Group: group,
			Key: key, Namespace: state.Namespace{Set: true, Bytes: make([]byte, lineageNamespaceBytes)},
			Value: call.Append(nil)}}}}
	n.m.Observe(1, req, nil)
	n.must(n.WriteOwn(req))
}

// attempts starts the job a number of times, a minute apart. Each start may take a checkpoint before it fails.
func (n *node) attempts(count int, checkpoints bool) {
	n.t.Helper()
	for range count {
		id, job := fmt.Sprint(n.seq), "job orders "+orders.ID
		n.call(branch.Call{Action: branch.Open, Branch: id, Label: job + ", operator Count 01, subtask 1/1"})
		if checkpoints {
			n.call(branch.Call{Action: branch.Mark, Branch: id, Mark: id,
				Label: job + ", operator Count 01, subtask 1/1, checkpoint " + id})
		}
		n.call(branch.Call{Action: branch.Close, Branch: id})
		<-time.After(time.Minute)
	}
}

// lists checks the number of jobs, and that of their alerts.
func (n *node) lists(when string, jobs, alerts int) {
	n.t.Helper()
	l, err := n.m.List(n.t.Context())
	n.must(err)
	var raised []Alert
	for _, j := range l.Jobs {
		raised = append(raised, j.Alerts...)
	}
	if l.Partial || len(l.Jobs) != jobs || len(raised) != alerts {
		n.t.Errorf("%s: %+v with the alerts %+v, want %d jobs and %d alerts", when, l, raised, jobs, alerts)
	}
}

func TestAStepOfTheWallClockMakesNoRestartLoop(t *testing.T) {
	for _, step := range []time.Duration{time.Hour, -time.Hour, 3650 * day} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			for _, n.wrong = range []time.Duration{0, step, 0} {
				n.attempts(1, false)
				n.lists(fmt.Sprint("with a step of ", step), 0, 0)
			}
		})
	}
}

func TestARestartLoopIsSeenThroughAStepOfTheWallClock(t *testing.T) {
	for _, step := range []time.Duration{0, time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			n.attempts(1, true)
			for _, n.wrong = range []time.Duration{0, step, 0} {
				n.attempts(4, false)
			}
			n.lists(fmt.Sprint("with a step of ", step), 1, 1)
			if _, err := n.m.Drop(t.Context(), orders, false); !errors.Is(err, base.ErrPrecondition) {
				t.Errorf("a drop during the loop, with a step of %v: %v", step, err)
			}
			<-time.After(duration(restartGapMs))
			n.lists(fmt.Sprint("after the loop, with a step of ", step), 1, 0)
			_, err := n.m.Drop(t.Context(), orders, false)
			n.must(err)
		})
	}
}

func TestADroppedJobThatOftenRestartedIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.attempts(15, true)
		n.lists("before the drop", 1, 0)
		_, err := n.m.Drop(t.Context(), orders, false)
		n.must(err)
		n.lists("after the drop", 0, 0)
	})
}

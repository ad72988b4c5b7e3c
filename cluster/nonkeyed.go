package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/nonkeyed"
	"github.com/keelstate/keelstate/internal/nonkeyed/service"
	"github.com/keelstate/keelstate/snapshot"
)

// NonKeyed is this node's service of broadcast maps and operator lists.
func (n *Node) NonKeyed() (*service.Service, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	return s.nonKeyed, nil
}

// systemGroup implements service.Group.
type systemGroup struct{ s *system }

func (g systemGroup) View() (*meta.View, error)                    { return g.s.view() }
func (g systemGroup) Sync(ctx context.Context) (*meta.View, error) { return g.s.sync(ctx) }
func (g systemGroup) HasLeader() bool                              { return g.s.LeaderNode() != "" }

func (g systemGroup) AtLeader(ctx context.Context, msg []byte) (answer []byte, err error) {
	call := func(leader base.NodeID) (err error) {
		answer, err = g.s.node.transport.Call(ctx, leader, methodNonKeyed, msg)
		return err
	}
	err = g.s.withLeader(ctx, func() error { return call(g.s.node.opts.NodeID) }, call)
	return answer, err
}

func (g systemGroup) Admit(adds bool) error {
	if disk := &g.s.node.disk; adds && disk.low.Load() {
		return &base.Error{Cause: base.ErrDiskFull, Ordinal: -1, RetryAfter: spaceInterval, Hint: fmt.Sprintf("node %s: %s", g.s.node.opts.NodeID, disk.sick())}
	}
	_, err := g.s.Leading()
	return err
}

func (g systemGroup) Propose(ctx context.Context, txn broadcast.Txn) (broadcast.Result, error) {
	return g.s.proposeHere(ctx, txn)
}

// Publish appends an entry that changes nothing. Raft sends its commit index only with
// entries, or after CommitTimeout, which is also what remains if this one fails.
func (g systemGroup) Publish() { g.s.Raft.Apply(broadcast.EncodeTick(0), time.Millisecond) }

// nonKeyedLoop does the system leader's part for non-keyed state: it stages what a
// rollback brings back, and removes what is no longer needed.
func (n *Node) nonKeyedLoop(s *system) {
	for {
		changed := n.changes.wait()
		if err := n.tendNonKeyed(s); err != nil && n.ctx.Err() == nil {
			n.logger.Warn("maintaining broadcast and operator state", "error", err)
			changed = nil // try again after a pause
		}
		select {
		case <-n.ctx.Done():
			return
		case <-changed:
		case <-time.After(n.opts.CheckInterval):
		}
	}
}

func (n *Node) tendNonKeyed(s *system) error {
	v, err := s.view()
	if _, notLeader := s.Leading(); notLeader != nil || err != nil || v.Cluster() == nil {
		return nil
	}
	if txn := nonkeyed.SweepTxn(v); !meta.Empty(txn) {
		if _, err := s.propose(n.ctx, txn); err != nil && !errors.Is(err, base.ErrPrecondition) {
			return err
		}
	}
	r := v.RunningRollback()
	if r == nil || r.Phase != meta.PhaseRollbackPrepare || nonkeyed.Prepared(v, r) {
		return nil
	}
	if n.opts.Objects == nil {
		return errNoObjectStore()
	}
	ctx, cancel := context.WithTimeout(n.ctx, storeTimeout)
	defer cancel()
	c, _, err := snapshot.ReadCheckpoint(ctx, n.opts.Objects, checkpointKey(v, v.Checkpoint(r.Checkpoint)), r.MetadataSHA256)
	if err != nil {
		return err
	}
	defer n.poke() // the coordinator waits for it
	return s.stageNonKeyed(ctx, c, r.ID, r.Incarnation)
}

// stageNonKeyed brings a checkpoint's non-keyed state into the incarnation that a
// rollback or a restore begins.
func (s *system) stageNonKeyed(ctx context.Context, c *snapshot.Checkpoint, operation uint64, incarnation base.Incarnation) error {
	content, err := nonkeyed.ParseSections(c.Broadcast, c.Operator)
	for more := true; more && err == nil; {
		_, err = s.update(ctx, func(v *meta.View) (broadcast.Txn, error) {
			txn, err := content.StageTxn(v, operation, incarnation)
			more = !meta.Empty(txn)
			return txn, err
		})
	}
	return err
}

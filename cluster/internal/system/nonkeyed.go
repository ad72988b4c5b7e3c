package system

import (
	"cmp"
	"context"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/snapshot"
)

// systemGroup implements service.Group.
type systemGroup struct{ s *System }

func (g systemGroup) View() (*meta.View, error) { return g.s.View() }

func (g systemGroup) Sync(ctx context.Context) (*meta.View, error) { return g.s.Sync(ctx) }

func (g systemGroup) HasLeader() bool { return g.s.LeaderNode() != "" }

func (g systemGroup) AtLeader(ctx context.Context, msg []byte) (answer []byte, err error) {
	var throttled error
	call := func(leader base.NodeID) (err error) {
		answer, err = g.s.opts.Transport.Call(ctx, leader, MethodNonKeyed, msg)
		if base.Throttled(err) { // retrying here would hold a place in the queue that all keyspaces share
			throttled, err = err, nil
		}
		return err
	}
	err = g.s.withLeader(ctx, func() error { return call(g.s.opts.NodeID) }, call)
	return answer, cmp.Or(err, throttled)
}

func (g systemGroup) Admit(adds bool) error {
	if adds {
		if err := g.s.opts.CheckSpace(); err != nil {
			return err
		}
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

// StageNonKeyed brings a checkpoint's non-keyed state into the incarnation that a
// rollback or a restore begins.
func (s *System) StageNonKeyed(ctx context.Context, c *snapshot.Checkpoint, operation uint64, incarnation base.Incarnation) error {
	content, err := nonkeyed.ParseSections(c.Broadcast, c.Operator)
	for more := true; more && err == nil; {
		_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
			txn, err := content.StageTxn(v, operation, incarnation)
			more = !meta.Empty(txn)
			return txn, err
		})
	}
	return err
}

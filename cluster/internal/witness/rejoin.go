package witness

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// AllowRejoin lets the next refused process of a node discard its replicas and be
// rebuilt from its peers. It returns the shards concerned. The node must be down, and
// each of those shards must have a quorum without it.
func (w *Witness) AllowRejoin(
	ctx context.Context, s *system.System, node base.NodeID, dryRun bool,
) ([]base.GroupID, error) {
	var shards []base.GroupID
	_, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		txn, err := meta.ChangeRejoinTxn(v, node, func(r *meta.NodeRejoin) { r.Allowed = true })
		if err == nil {
			shards, err = w.planRejoin(ctx, v, node)
		}
		if err != nil || dryRun {
			return broadcast.Txn{}, err
		}
		return txn, nil
	})
	return shards, err
}

func (w *Witness) planRejoin(ctx context.Context, v *meta.View, node base.NodeID) ([]base.GroupID, error) {
	refuse := func(format string, args ...any) error {
		return &base.Error{Cause: base.ErrPrecondition, Field: "node", Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
	}
	if node == w.opts.NodeID || w.connected(node) {
		return nil, refuse("node %s is running and accepted by the cluster; "+
			"rejoin is for a node whose data directory was refused", node)
	}
	var shards []base.GroupID
	for _, rec := range v.Shards() {
		if rec.On(node) == nil {
			continue
		}
		if !w.node.OthersAreQuorum(ctx, v, rec.ID, node) {
			return nil, refuse("shard %s has no quorum without node %s, so it cannot be rebuilt; "+
				"start the other nodes first. If the shard has fewer than three replicas, restore a checkpoint "+
				"or see keelstate-node accept-data-loss --help", rec.ID, node)
		}
		shards = append(shards, rec.ID)
	}
	return shards, nil
}

// claimRejoin commits that one boot uses a node's permission to rejoin, so that two
// copies cannot both become the node. It returns nil if the boot did not get it.
func (w *Witness) claimRejoin(ctx context.Context, node base.NodeID, in Introduction) *meta.NodeRejoin {
	s := w.node.System()
	if s == nil || w.connected(node) {
		return nil
	}
	// Without a permission the answer must not wait for a quorum.
	if rec := w.recordOf(node); rec == nil || !rec.Rejoin.Allowed && rec.Rejoin.Boot != in.Claim {
		return nil
	}
	var got meta.NodeRejoin
	_, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		return meta.ChangeRejoinTxn(v, node, func(r *meta.NodeRejoin) {
			if r.Allowed && v.Node(node).Binding == in.Binding {
				_, generation, _ := base.ReplicaID(s.SystemReplica(node)).Split()
				epoch := max(r.Epoch, in.History.Epoch, w.book.Peer(node).Epoch)
				*r = meta.NodeRejoin{Boot: in.Claim, Epoch: max(epoch+1, w.node.WallMs()),
					SystemGeneration: max(generation, r.SystemGeneration) + rescale.GenerationGap}
			}
			got = *r
		})
	})
	if err != nil {
		w.opts.Logger.Warn("letting a node rejoin", "peer", string(node), "error", err)
	}
	if err != nil || got.Boot != in.Claim {
		return nil
	}
	return &got
}

// useRejoin asks the peers for an operator's permission to rejoin. Without one it returns refusal.
func (w *Witness) useRejoin(ctx context.Context, boot string, refusal error) (Start, error) {
	answers, err := w.probeAll(ctx, boot, system.ProposeTimeout)
	if err != nil {
		return Start{}, err
	}
	for _, in := range answers {
		if in.Rejoin != nil {
			w.opts.Logger.Warn("rejoining as the operator allowed: the replicas of this node are rebuilt from its " +
				"peers")
			return Start{boot: boot, Rejoin: in.Rejoin}, nil
		}
	}
	return Start{}, refusal
}

// WithdrawRejoin removes a permission that this node did not need, before a clone
// can use it.
func (w *Witness) WithdrawRejoin(ctx context.Context, s *system.System, v *meta.View) {
	if rec := v.Node(w.opts.NodeID); rec == nil || rec.Binding != w.node.Directory().Binding || !rec.Rejoin.Allowed {
		return
	}
	_, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		return meta.ChangeRejoinTxn(v, w.opts.NodeID, func(r *meta.NodeRejoin) { r.Allowed = false })
	})
	if err != nil && ctx.Err() == nil {
		w.opts.Logger.Warn("withdrawing an unused permission to rejoin", "error", err)
	}
}

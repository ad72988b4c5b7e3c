package cluster

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/lostlog"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// AllowRejoin lets the next refused process of a node discard its replicas and be
// rebuilt from its peers. It returns the shards concerned. The node must be down, and
// each of those shards must have a quorum without it.
func (n *Node) AllowRejoin(ctx context.Context, node base.NodeID, dryRun bool) ([]base.GroupID, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	var shards []base.GroupID
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		txn, err := meta.ChangeRejoinTxn(v, node, func(r *meta.NodeRejoin) { r.Allowed = true })
		if err == nil {
			shards, err = n.planRejoin(ctx, v, node)
		}
		if err != nil || dryRun {
			return broadcast.Txn{}, err
		}
		return txn, nil
	})
	return shards, err
}

func (n *Node) planRejoin(ctx context.Context, v *meta.View, node base.NodeID) ([]base.GroupID, error) {
	refuse := func(format string, args ...any) error {
		return &base.Error{Cause: base.ErrPrecondition, Field: "node", Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
	}
	if node == n.opts.NodeID || len(n.transport.LiveBoots(node)) > 0 {
		return nil, refuse("node %s is running and accepted by the cluster; rejoin is for a node whose data directory was refused", node)
	}
	var shards []base.GroupID
	for _, rec := range v.Shards() {
		if rec.On(node) == nil {
			continue
		}
		if n.othersAreQuorum(ctx, v, damageReport{Group: rec.ID, Node: node}) != nil {
			return nil, refuse("shard %s has no quorum without node %s, so it cannot be rebuilt; start the other nodes first. "+
				"If the shard has fewer than three replicas, restore a checkpoint or see keelstate-node accept-data-loss --help", rec.ID, node)
		}
		shards = append(shards, rec.ID)
	}
	return shards, nil
}

// claimRejoin commits that one boot uses a node's permission to rejoin, so that two
// copies cannot both become the node. It returns nil if the boot did not get it.
func (n *Node) claimRejoin(ctx context.Context, node base.NodeID, in introduction) *meta.NodeRejoin {
	s := n.system.Load()
	if s == nil || len(n.transport.LiveBoots(node)) > 0 {
		return nil
	}
	// Without a permission the answer must not wait for a quorum.
	if v, err := s.View(); err != nil || v.Node(node) == nil || !v.Node(node).Rejoin.Allowed && v.Node(node).Rejoin.Boot != in.Claim {
		return nil
	}
	var got meta.NodeRejoin
	_, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		return meta.ChangeRejoinTxn(v, node, func(r *meta.NodeRejoin) {
			if r.Allowed && v.Node(node).Binding == in.Binding {
				_, generation, _ := base.ReplicaID(s.SystemReplica(node)).Split()
				epoch := max(r.Epoch, in.History.Epoch, n.witness.book.Peer(node).Epoch)
				*r = meta.NodeRejoin{Boot: in.Claim, Epoch: max(epoch+1, n.wallMs()),
					SystemGeneration: max(generation, r.SystemGeneration) + rescale.GenerationGap}
			}
			got = *r
		})
	})
	if err != nil {
		n.logger.Warn("letting a node rejoin", "peer", string(node), "error", err)
	}
	if err != nil || got.Boot != in.Claim {
		return nil
	}
	return &got
}

// useRejoin asks the peers for an operator's permission to rejoin. With one, it sets
// the stale log aside and returns the new history; else it returns refusal. Until that
// history is saved the directory stays refused.
func (n *Node) useRejoin(boot string, refusal error) (ancestry.History, error) {
	answers, err := n.probeAll(boot, system.ProposeTimeout)
	if err != nil {
		return ancestry.History{}, err
	}
	for _, in := range answers {
		if in.Rejoin == nil {
			continue
		}
		n.logger.Warn("rejoining as the operator allowed: the replicas of this node are rebuilt from its peers")
		id := &n.mu.identity
		id.SystemGeneration = max(id.SystemGeneration, in.Rejoin.SystemGeneration-1) // forgetLog adds one
		dir := filepath.Join(n.opts.DataDir, "raftlog")
		if lost, err := lostlog.IsGone(n.opts.Log.FS, dir); err != nil || !lost {
			return ancestry.History{Epoch: in.Rejoin.Epoch}, n.keepLogAside(dir, ErrStaleDirectory)
		}
		return ancestry.History{Epoch: in.Rejoin.Epoch}, n.forgetLog()
	}
	return ancestry.History{}, refusal
}

// withdrawRejoin removes a permission that this node did not need, before a clone
// can use it.
func (n *Node) withdrawRejoin(s *system.System, v *meta.View) {
	if rec := v.Node(n.opts.NodeID); !n.ownsName(v) || !rec.Rejoin.Allowed {
		return
	}
	_, err := s.Update(n.ctx, func(v *meta.View) (broadcast.Txn, error) {
		return meta.ChangeRejoinTxn(v, n.opts.NodeID, func(r *meta.NodeRejoin) { r.Allowed = false })
	})
	if err != nil && n.ctx.Err() == nil {
		n.logger.Warn("withdrawing an unused permission to rejoin", "error", err)
	}
}

// finishRejoin ends the return of a node that lost its log. IDENTITY may be too old to
// list every replica that the node had, so all that the cluster records for it count
// as having existed, and those without a log get new ids (R3).
func (n *Node) finishRejoin() error {
	v, err := n.system.Load().Sync(n.ctx)
	if err != nil {
		return err
	}
	err = n.changeIdentity(func(id *Identity) {
		id.Rejoin = false
		if founding(v) {
			return // first replicas have no peers to be rebuilt from
		}
		if id.Replicas == nil {
			id.Replicas = map[base.GroupID]uint64{}
		}
		for _, rec := range v.Shards() {
			if self := rec.On(id.Node); self != nil {
				id.Replicas[rec.ID] = max(id.Replicas[rec.ID], self.Generation)
			}
		}
	})
	if err != nil {
		n.fatal(err)
	}
	n.poke()
	return err
}

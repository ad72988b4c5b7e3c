package rescale

import (
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Policy says what the cluster does without being asked.
type Policy struct {
	// Fill adds replicas to the shards that have too few.
	Fill    bool
	Balance bool
	// A shard is split above SplitBytes, or above SplitOps operations per second; 0: never.
	SplitBytes uint64
	SplitOps   float64
}

// Intents returns what is worth doing now, the most urgent first. lost are the nodes
// that a majority has not reached for too long.
func (p Policy) Intents(v *meta.View, facts *Facts, lost []base.NodeID) []Intent {
	var out []Intent
	calm := len(v.RunningRescales()) == 0
	for _, n := range v.Nodes() {
		switch {
		case n.State == meta.NodeMember && slices.Contains(lost, n.ID):
			out = append(out, Intent{Kind: meta.OperationDrain, Node: n.ID, Automatic: true})
		case n.State == meta.NodeDraining && facts.Up[n.ID] && drainedAsLost(v, n.ID):
			out = append(out, Intent{Kind: meta.OperationUndrain, Node: n.ID, Automatic: true})
		}
		calm = calm && (n.State != meta.NodeMember || facts.Up[n.ID])
	}
	want := v.Cluster().Replication
	if p.Fill && slices.ContainsFunc(v.Shards(), func(rec *meta.Shard) bool { return len(rec.Replicas) < want }) {
		out = append(out, Intent{Kind: meta.OperationReplication, Replication: want, Automatic: true})
	}
	if !calm {
		return out
	}
	for _, rec := range v.Shards() {
		f := facts.Shards[rec.ID]
		if !f.Settling && (p.SplitBytes > 0 && f.Bytes > p.SplitBytes || p.SplitOps > 0 && f.Ops > p.SplitOps) {
			out = append(out, Intent{Kind: meta.OperationSplit, Shard: rec.ID, Automatic: true})
		}
		calm = calm && !f.Settling
	}
	if p.Balance && calm {
		out = append(out, Intent{Kind: meta.OperationRebalance, Automatic: true})
	}
	return out
}

func drainedAsLost(v *meta.View, node base.NodeID) bool {
	last := newest(v, func(r *meta.Rescale) bool { return r.Node == node && drains(r.Kind) })
	return last != nil && last.Automatic
}

// Needs reports whether an operation cannot continue without a node. If the node is lost,
// the operation must be aborted so that its shards can be repaired.
func Needs(v *meta.View, op *meta.Rescale, node base.NodeID) bool {
	if op.Phase == meta.PhaseJoin {
		return op.Node == node
	}
	if op.Moving {
		return op.Moves[op.Next].To == node
	}
	return op.Kind == meta.OperationMerge && op.Phase != meta.PhaseMove && v.Shard(op.Left).On(node) != nil
}

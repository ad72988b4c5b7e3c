package cluster

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/internal/base"
)

// RescaleRequest asks for a change of the nodes or the shard map (docs/rescale.md).
type RescaleRequest struct {
	// Kind is meta.OperationSplit or another of the rescale operations.
	Kind string
	// Token makes a retry return the operation of the first call. It may be empty.
	Token  string
	DryRun bool
	// Node is the subject of a node operation, or the target of a move.
	Node     base.NodeID
	RaftAddr string
	// From is the source of a move; empty lets the plan choose.
	From base.NodeID
	// Shard is the subject of a shard operation, and Other the second shard of a merge.
	Shard, Other base.GroupID
	// At is the first key group of a split's child; nil is the middle.
	At *int
	// Replication is the number of replicas that meta.OperationReplication gives each shard.
	Replication int
	// Reduce lets a drain drop the replicas that no other node can take.
	Reduce bool
}

// RescalePlan is what a RescaleRequest does.
type RescalePlan struct {
	// Operation is 0 for a dry run, and if there is nothing to do.
	Operation uint64
	Summary   string
	Warnings  []string
	Moves     []meta.Move
	// Shards are the two of a split or merge in order of their ranges, or the one that moves.
	Shards []base.GroupID
	// LinkedBytes are reused by hard links on each replica.
	LinkedBytes uint64
}

const maxTokenBytes = 64

// Rescale checks a request and starts its operation, which Operations then shows.
func (n *Node) Rescale(ctx context.Context, req RescaleRequest) (*RescalePlan, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	if len(req.Token) > maxTokenBytes || !utf8.ValidString(req.Token) {
		return nil, base.Invalid("token", "use at most 64 bytes of UTF-8")
	}
	v, err := s.Sync(ctx) // the survey must ask a node that was just added
	if err != nil {
		return nil, err
	}
	facts, err := n.survey(ctx)
	if err != nil {
		return nil, err
	}
	want := rescale.Intent{Kind: req.Kind, Token: req.Token, Node: req.Node, RaftAddr: req.RaftAddr, From: req.From, Shard: req.Shard, Other: req.Other, At: req.At,
		Replication: req.Replication, Reduce: req.Reduce}
	if err := n.checkCandidate(ctx, v, facts, &want); err != nil {
		return nil, err
	}
	plan, err := n.rescales.Start(ctx, facts, want, req.DryRun)
	if err != nil {
		return nil, err
	}
	return &RescalePlan{Operation: plan.Operation, Summary: plan.Summary, Warnings: plan.Warnings, Moves: plan.Spec.Moves, LinkedBytes: plan.LinkedBytes,
		Shards: slices.DeleteFunc([]base.GroupID{plan.Spec.Left, plan.Spec.Right}, func(id base.GroupID) bool { return id == 0 })}, nil
}

// AbortOperation gives up a rescale operation, which then ends as failed. It is
// base.ErrConflict if it is too late for that.
func (n *Node) AbortOperation(ctx context.Context, id uint64, dryRun bool) error {
	if _, err := n.founded(); err != nil {
		return err
	}
	return n.rescales.Abort(ctx, id, "aborted by an operator", dryRun)
}

// survey asks all nodes for what plans depend on.
func (n *Node) survey(ctx context.Context) (*rescale.Facts, error) {
	status, _, err := n.askNodes(ctx)
	if err != nil {
		return nil, err
	}
	facts := &rescale.Facts{Up: map[base.NodeID]bool{}, Shards: map[base.GroupID]rescale.ShardFacts{}}
	for _, node := range status.Nodes {
		facts.Up[node.Node.ID] = true
		for _, g := range node.Groups {
			if !g.Voter || g.Damage != "" {
				continue
			}
			f := facts.Shards[g.Group]
			f.Voting = append(f.Voting, node.Node.ID)
			f.Bytes, f.Ops, f.Settling = max(f.Bytes, g.DiskBytes), max(f.Ops, g.OpsPerSecond), f.Settling || g.Settling
			f.ClockAhead = max(f.ClockAhead, g.ClockAhead)
			facts.Shards[g.Group] = f
		}
	}
	return facts, nil
}

// moveFetches is how far the moves of an operation are.
func (n *Node) moveFetches(ctx context.Context, v *meta.View, op *meta.Rescale) []ShardFetch {
	if op.Kind == meta.OperationReplace {
		return n.rebuildFetches(ctx, v, op)
	}
	var out []ShardFetch
	for i, m := range op.Moves {
		if m.LeaderOnly || m.To == "" {
			continue
		}
		f := ShardFetch{Group: m.Shard, Due: int64(m.Bytes)}
		if i < op.Next || i == op.Next && op.Moving && v.Shard(m.Shard).On(m.To).Role == meta.RoleVoter {
			f.Here = f.Due
		} else if i == op.Next && op.Moving {
			if p := n.askProgress(ctx, v, 0)[m.To][m.Shard]; p.Due > 0 {
				f.Due, f.Here = p.Due, p.Here
			}
		}
		out = append(out, f)
	}
	for _, m := range op.Suspended {
		if m.To != "" {
			out = append(out, ShardFetch{Group: m.Shard, Due: int64(m.Bytes)})
		}
	}
	return out
}

// RescalePolicy says which operations start by themselves. The zero value starts none.
type RescalePolicy struct {
	// RepairAfter is how long a node may be unreachable before it is drained. Unless it is
	// 0, shards with too few replicas get more as soon as a node can take them.
	RepairAfter time.Duration
	Balance     bool
	// A shard is split above SplitBytes, or above SplitOps mutations and reads per second.
	SplitBytes, SplitOps uint64
}

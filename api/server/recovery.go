package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// recoverer is what a Backend also implements to get the Recovery service.
type recoverer interface {
	Recover(ctx context.Context, req cluster.RecoverRequest) (*cluster.RecoveryPlan, error)
}

var _ recoverer = node{}

type recoveryService struct {
	keelstatepb.UnimplementedRecoveryServer
	backend recoverer
}

// RecoverCluster implements the Recovery service.
func (v *recoveryService) RecoverCluster(ctx context.Context, r *keelstatepb.RecoverClusterRequest) (*keelstatepb.RecoveryPlan, error) {
	req := cluster.RecoverRequest{DryRun: r.GetDryRun(), AllowEmpty: r.GetAllowEmpty()}
	for _, id := range r.GetLost() {
		req.Lost = append(req.Lost, base.NodeID(id))
	}
	plan, err := v.backend.Recover(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.RecoveryPlan{Operation: plan.Operation, Incarnation: uint64(plan.Incarnation), Notes: plan.Notes}
	for _, s := range plan.Steps {
		out.Steps = append(out.Steps, &keelstatepb.RecoveryStep{Shard: uint64(s.Group), NextShard: uint64(s.Next),
			Range:  &keelstatepb.Range{Lo: uint32(s.Range.Lo), Hi: uint32(s.Range.Hi)},
			Source: s.From, Node: string(s.Node), Checkpoint: s.Checkpoint, MayLoseWrites: s.MayLoseWrites,
			Restored: s.Restored, LastWriteMs: s.LastWriteMs})
	}
	return out, nil
}

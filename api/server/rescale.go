package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// rescaler is what a Backend also implements to get the Rescale service.
type rescaler interface {
	Rescale(ctx context.Context, req cluster.RescaleRequest) (*cluster.RescalePlan, error)
	AbortOperation(ctx context.Context, id uint64, dryRun bool) error
}

var _ rescaler = node{}

type rescaleService struct {
	keelstatepb.UnimplementedRescaleServer
	backend rescaler
}

// StartRescale implements the Rescale service.
func (v *rescaleService) StartRescale(ctx context.Context, r *keelstatepb.RescaleRequest) (*keelstatepb.RescalePlan, error) {
	req := cluster.RescaleRequest{Kind: r.GetKind(), Token: r.GetToken(), DryRun: r.GetDryRun(), Node: base.NodeID(r.GetNode()),
		RaftAddr: r.GetRaftAddress(), From: base.NodeID(r.GetFrom()), Shard: base.GroupID(r.GetShard()), Other: base.GroupID(r.GetOtherShard()),
		Replication: clampInt(r.GetReplication()), Reduce: r.GetReduce()}
	if r.At != nil {
		req.At = new(int(r.GetAt()))
	}
	plan, err := v.backend.Rescale(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.RescalePlan{Operation: plan.Operation, Summary: plan.Summary, Warnings: plan.Warnings, LinkedBytes: plan.LinkedBytes}
	for _, id := range plan.Shards {
		out.Shards = append(out.Shards, uint64(id))
	}
	for _, m := range plan.Moves {
		out.Moves = append(out.Moves, &keelstatepb.PlannedMove{Shard: uint64(m.Shard), From: string(m.From), To: string(m.To), LeaderOnly: m.LeaderOnly, Bytes: m.Bytes})
	}
	return out, nil
}

// AbortOperation implements the Rescale service.
func (v *rescaleService) AbortOperation(ctx context.Context, r *keelstatepb.AbortOperationRequest) (*keelstatepb.AbortOperationResponse, error) {
	if err := v.backend.AbortOperation(ctx, r.GetOperation(), r.GetDryRun()); err != nil {
		return nil, err
	}
	return &keelstatepb.AbortOperationResponse{}, nil
}

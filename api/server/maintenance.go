package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// maintainer is what a Backend also implements to get the Maintenance service.
type maintainer interface {
	UpgradeStatus(ctx context.Context) (*cluster.UpgradeStatus, error)
	FinalizeUpgrade(ctx context.Context, without []base.NodeID, dryRun bool) (*cluster.UpgradeStatus, error)
	AllowRejoin(ctx context.Context, node base.NodeID, dryRun bool) ([]base.GroupID, error)
}

var _ maintainer = node{}

type maintenanceService struct {
	keelstatepb.UnimplementedMaintenanceServer
	backend maintainer
}

// GetUpgradeStatus implements the Maintenance service.
func (v *maintenanceService) GetUpgradeStatus(ctx context.Context, _ *keelstatepb.GetUpgradeStatusRequest) (*keelstatepb.UpgradeStatus, error) {
	st, err := v.backend.UpgradeStatus(ctx)
	if err != nil {
		return nil, err
	}
	return upgradeMessage(st, nil), nil
}

// FinalizeUpgrade implements the Maintenance service.
func (v *maintenanceService) FinalizeUpgrade(ctx context.Context, r *keelstatepb.FinalizeUpgradeRequest) (*keelstatepb.UpgradeStatus, error) {
	var without []base.NodeID
	for _, id := range r.GetWithout() {
		without = append(without, base.NodeID(id))
	}
	st, err := v.backend.FinalizeUpgrade(ctx, without, r.GetDryRun())
	if err != nil {
		return nil, err
	}
	return upgradeMessage(st, without), nil
}

// RejoinNode implements the Maintenance service.
func (v *maintenanceService) RejoinNode(ctx context.Context, r *keelstatepb.RejoinNodeRequest) (*keelstatepb.RejoinNodeResponse, error) {
	id := base.NodeID(r.GetNode())
	if err := cluster.ValidateNodeID(id); err != nil {
		return nil, err
	}
	shards, err := v.backend.AllowRejoin(ctx, id, r.GetDryRun())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.RejoinNodeResponse{}
	for _, g := range shards {
		out.Shards = append(out.Shards, uint64(g))
	}
	return out, nil
}

func upgradeMessage(st *cluster.UpgradeStatus, without []base.NodeID) *keelstatepb.UpgradeStatus {
	out := &keelstatepb.UpgradeStatus{ClusterVersion: uint32(st.Version), TargetVersion: uint32(st.Target), Blockers: st.Blockers(without...)}
	for _, m := range st.Nodes {
		out.Nodes = append(out.Nodes, &keelstatepb.NodeVersion{Node: string(m.Node), Build: m.Build, Error: m.Error,
			MinVersion: uint32(m.Supports.Min), MaxVersion: uint32(m.Supports.Max), DataVersion: uint32(m.DataVersion)})
	}
	return out
}

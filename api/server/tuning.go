package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// tuner is what a Backend also implements to get the Tuning service.
type tuner interface {
	ExplainState(ctx context.Context, keyspace, name string) ([]cluster.Acceleration, error)
	SetSwitches(ctx context.Context, keyspace, name string, changes map[string]string) (map[string]string, error)
	Memory(ctx context.Context, only base.NodeID, byShard bool) ([]cluster.NodeMemory, error)
}

var _ tuner = node{}

type tuningService struct {
	keelstatepb.UnimplementedTuningServer
	backend tuner
}

// ExplainState implements the Tuning service.
func (v *tuningService) ExplainState(ctx context.Context, r *keelstatepb.ExplainStateRequest) (*keelstatepb.ExplainStateResponse, error) {
	rows, err := v.backend.ExplainState(ctx, r.GetKeyspace(), r.GetName())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.ExplainStateResponse{}
	for _, a := range rows {
		out.Accelerations = append(out.Accelerations, &keelstatepb.Acceleration{
			Shard: uint64(a.Shard), Node: string(a.Node), Switch: a.Switch, Setting: a.Setting, Active: a.Active, Reason: a.Reason})
	}
	return out, nil
}

// SetSwitches implements the Tuning service.
func (v *tuningService) SetSwitches(ctx context.Context, r *keelstatepb.SetSwitchesRequest) (*keelstatepb.SetSwitchesResponse, error) {
	switches, err := v.backend.SetSwitches(ctx, r.GetKeyspace(), r.GetName(), r.GetSwitches())
	if err != nil {
		return nil, err
	}
	return &keelstatepb.SetSwitchesResponse{Switches: switches}, nil
}

// GetMemory implements the Tuning service.
func (v *tuningService) GetMemory(ctx context.Context, r *keelstatepb.GetMemoryRequest) (*keelstatepb.GetMemoryResponse, error) {
	nodes, err := v.backend.Memory(ctx, base.NodeID(r.GetNode()), r.GetByShard())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.GetMemoryResponse{}
	for _, n := range nodes {
		if n.Err != nil {
			out.Pools = append(out.Pools, &keelstatepb.MemoryPool{Node: string(n.Node), Error: n.Err.Error()})
		}
		for _, u := range n.Usage {
			out.Pools = append(out.Pools, &keelstatepb.MemoryPool{
				Node: string(n.Node), Pool: string(u.Pool), Shard: u.Shard, State: u.State, Bytes: u.Bytes, LimitBytes: u.Limit})
		}
	}
	return out, nil
}

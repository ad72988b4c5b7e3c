package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
)

// tuner is what a Backend also implements to get the Tuning service.
type tuner interface {
	ExplainState(ctx context.Context, keyspace, name string) ([]cluster.Acceleration, error)
	SetSwitches(ctx context.Context, keyspace, name string, changes map[string]string) (map[string]string, error)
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

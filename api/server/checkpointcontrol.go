package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
)

// canceller is what a Backend also implements to get the CheckpointControl service.
type canceller interface {
	CancelCheckpoint(ctx context.Context, number uint64) (*cluster.CheckpointInfo, error)
}

var _ canceller = node{}

type checkpointControlService struct {
	keelstatepb.UnimplementedCheckpointControlServer
	backend canceller
}

// CancelCheckpoint implements the CheckpointControl service.
func (v *checkpointControlService) CancelCheckpoint(ctx context.Context, r *keelstatepb.CancelCheckpointRequest) (*keelstatepb.Checkpoint, error) {
	c, err := v.backend.CancelCheckpoint(ctx, r.GetNumber())
	if err != nil {
		return nil, err
	}
	return checkpointMessage(c), nil
}

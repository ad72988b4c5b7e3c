package backup

import (
	"log/slog"
	"testing"

	"github.com/keelstate/keelstate/cluster/checkpoint"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

type removedNode struct{ Node }

func (removedNode) System() (*system.System, error) { return nil, base.ErrShuttingDown }

// A node can learn of its removal between reading the metadata and acting on it.
func TestRemovedNodeStopsCoordinating(t *testing.T) {
	n := New(t.Context(), removedNode{}, slog.New(slog.DiscardHandler), Options{})
	n.noteRestore("shard S1: ", "waiting")
	lead := &checkpointLead{node: n, coordinator: checkpoint.New()}
	if lead.step(); lead.coordinator != nil {
		t.Error("the node still coordinates checkpoints")
	}
}

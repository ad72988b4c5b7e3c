package server

import (
	"context"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// justRemoved is a node that is removed after it has made a topology.
type justRemoved struct {
	*fake
	forwarder
}

func (justRemoved) ServeForwarded(cluster.ForwardHandler) {}

func (justRemoved) RoutingView(context.Context, bool) (*meta.View, error) {
	return nil, base.ErrShuttingDown
}

func TestNoTopologyLacksItsClusterVersion(t *testing.T) {
	k := newKit(t, justRemoved{fake: &fake{topo: &cluster.Topology{Cluster: "c", Revision: 9}}}, Options{})
	asked, err := k.cluster.GetTopology(testContext(t), &pb.GetTopologyRequest{})
	if !errors.Is(apierr.FromError(err), base.ErrShuttingDown) {
		t.Errorf("asked: %v, %v", asked, err)
	}
	watch, err := k.cluster.WatchTopology(testContext(t), &pb.GetTopologyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if watched, err := watch.Recv(); !errors.Is(apierr.FromError(err), base.ErrShuttingDown) {
		t.Errorf("watched: %v, %v", watched, err)
	}
}

package main

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// shardless is a cluster whose init has not placed a shard yet.
type shardless struct {
	keelstatepb.UnimplementedAdminServer
	keelstatepb.UnimplementedClusterServer
}

func (shardless) GetTopology(context.Context, *keelstatepb.GetTopologyRequest) (*keelstatepb.Topology, error) {
	return &keelstatepb.Topology{}, nil
}

func TestACheckOfNoShardsDoesNotPass(t *testing.T) {
	t.Parallel()
	on := serveAdmin(t, shardless{}, func(s *grpc.Server) { keelstatepb.RegisterClusterServer(s, shardless{}) })
	for _, verb := range []string{"hash", "scrub"} {
		if code, _, stderr := keelctl(on, "shard", verb); code != exitUnavailable || !strings.Contains(stderr, "cluster init") {
			t.Errorf("%s exits with %d: %s", verb, code, stderr)
		}
	}
}

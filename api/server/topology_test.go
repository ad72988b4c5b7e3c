package server

import (
	"testing"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
)

// Like a node that was removed after it made the topology, the backend can tell nothing more.
func TestATopologyHasTheClusterVersionOfItsRevision(t *testing.T) {
	k := newKit(t, &fake{topo: &cluster.Topology{Cluster: "c", Revision: 9, Version: 5}}, Options{})
	asked, err := k.cluster.GetTopology(testContext(t), &pb.GetTopologyRequest{})
	if err != nil || asked.GetClusterVersion() != 5 {
		t.Errorf("asked: %v, %v", asked, err)
	}
	watch, err := k.cluster.WatchTopology(testContext(t), &pb.GetTopologyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if watched, err := watch.Recv(); err != nil || watched.GetClusterVersion() != 5 {
		t.Errorf("watched: %v, %v", watched, err)
	}
}

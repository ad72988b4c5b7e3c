package keel

import (
	"testing"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

func TestANodeThatLagsDoesNotHideAFinalizedUpgrade(t *testing.T) {
	f, version := newFake(t, 1), uint32(4)
	f.With(func() { f.Edit = func(t *pb.Topology) { t.ClusterVersion = version } })
	c := f.client()
	want := func(version uint32) {
		t.Helper()
		if got, err := c.Topology(testContext(t)); err != nil || got.GetClusterVersion() != version {
			t.Fatalf("got version %d and %v, want %d", got.GetClusterVersion(), err, version)
		}
	}
	want(4)
	f.Change(true, func() { f.Lagging, f.Revision, version = f.TopologyLocked(), 70, 5 })
	f.value(c) // the declaration's answer has the new revision
	want(5)
}

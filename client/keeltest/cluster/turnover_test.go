package cluster_test

import (
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestB79ClientOutlivesAllItsEndpoints(t *testing.T) {
	r := newRescaling(t, cluster.Options{})
	for old := range 3 {
		r.addNode()
		r.do(node.RescaleRequest{Kind: meta.OperationDrain, Node: testcluster.ID(old)})
		r.Stop(old)
		r.do(node.RescaleRequest{Kind: meta.OperationRemove, Node: testcluster.ID(old)})
		r.awaitWrites()
	}
	r.Stop(3)
	r.Nodes().Wipe(3)
	r.Start(3)
	r.Start(0) // the first endpoints answer again: one as a removed node, one as an empty one
	r.Nodes().Wipe(1)
	r.Start(1)
	var plan *node.RescalePlan
	r.Nodes().Eventually("the replace starts", func() (err error) {
		plan, err = r.Nodes().Node(4).Rescale(t.Context(), node.RescaleRequest{Kind: meta.OperationReplace, Node: "n4", Token: "once"})
		return err
	})
	r.awaitWrites()
	r.Stop(0)
	r.Stop(1)
	if op := r.awaitEnd(plan.Operation); op.Phase != meta.PhaseDone {
		t.Fatalf("%+v", op)
	}
	r.verify()
}

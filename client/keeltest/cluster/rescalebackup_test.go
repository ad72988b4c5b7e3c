package cluster_test

import (
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// reconnect opens the states with a new client, as a job does after a rollback.
func (r *rescaling) reconnect() {
	r.client = r.Client()
	ks := r.client.Keyspace("rescale", keel.String.Type())
	var err error
	r.list, err = keel.DeclareList(r.t.Context(), ks, "list", keel.Int64)
	r.must(err)
	r.sum, err = keel.DeclareReducing(r.t.Context(), ks, "sum", "sum", keel.Int64)
	r.must(err)
}

func TestRollbackAndRestoreAcrossShardMaps(t *testing.T) {
	r := newRescaling(t, cluster.Options{Engine: "rocks", Shards: 2})
	middle := r.split(1)
	r.stopLoad()
	then, number := r.acked.Load(), cluster.Checkpoint(t, t.Context(), r.client)
	r.must(r.round())
	r.merge(middle, 2)
	last := r.split(middle) // what remains has parts of two shards of the checkpoint
	cluster.RollBack(t, t.Context(), r.client, number)
	r.reconnect()
	r.acked.Store(then)
	r.must(r.round())
	r.merge(middle, last)
	r.verify()

	cluster.Checkpoint(t, t.Context(), r.client)
	topology, err := r.node().Topology(t.Context(), 0)
	r.must(err)
	r.Cluster = cluster.New(t, cluster.Options{Nodes: 1, Engine: "rocks", Beside: r.Cluster, Restore: string(topology.Cluster) + "/latest"})
	r.reconnect()
	r.split(1)
	r.must(r.round())
	r.verify()
}

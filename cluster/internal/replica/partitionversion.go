package replica

import (
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// checkPartitionVersion keeps what the owners of partitions write out of the log until all nodes can read it.
func checkPartitionVersion(v *meta.View, req *raftfsm.Request) error {
	for i := range req.Mutations {
		if req.Mutations[i].OfPartition() {
			return v.RequireVersion(meta.Version5, "owning a partition")
		}
	}
	for i := range req.Preconditions {
		if req.Preconditions[i].Kind == state.PreUnchanged {
			return v.RequireVersion(meta.Version5, "checking a read set")
		}
	}
	return nil
}

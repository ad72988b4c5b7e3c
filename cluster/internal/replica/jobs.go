package replica

import (
	"context"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/raftfsm"
)

// JobsView is a view of the shard, whatever its range is. It is linearizable unless it may be stale. The
// caller closes it.
func (r *Replica) JobsView(ctx context.Context, stale bool) (*raftfsm.ReadView, error) {
	h := r.machine.Header()
	if stale && r.Healthy() == nil {
		return r.machine.ReadView(h.Epoch, h.Incarnation)
	}
	return r.view(ctx, Route{Group: r.ID, Epoch: h.Epoch, Incarnation: h.Incarnation})
}

// StateSizes returns the stored and buffered bytes of states, by their ids.
func (r *Replica) StateSizes(states []*meta.Declaration) map[uint32]uint64 {
	usage, sizes := map[uint32]console.Usage{}, map[uint32]uint64{}
	r.AddUsage(usage, states)
	for id, u := range usage {
		sizes[id] = u.Bytes + u.BufferedBytes
	}
	return sizes
}

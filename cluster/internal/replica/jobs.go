package replica

import (
	"context"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/raftfsm"
)

// LeaderView is a linearizable view of the shard, whatever its range is. The caller closes it.
func (r *Replica) LeaderView(ctx context.Context) (*raftfsm.ReadView, error) {
	h := r.machine.Header()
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

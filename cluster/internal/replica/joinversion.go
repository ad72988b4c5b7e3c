package replica

import (
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// joinsForVersion returns the request with the newest form of a join that the cluster
// version allows. It leaves req as it is: the caller may submit it again, also to a leader
// that has not seen this version yet.
func joinsForVersion(v *meta.View, req *raftfsm.Request) (*raftfsm.Request, error) {
	out := req
	for i := range req.Mutations {
		var err error
		switch op := req.Mutations[i].Op; {
		case !op.IsJoin():
		case v.Version() >= meta.Version4:
			if out == req {
				changed := *req
				changed.Mutations, out = slices.Clone(req.Mutations), &changed
			}
			// Whatever the TTL is now: it may change before the entry is applied.
			out.Mutations[i].Op, out.Mutations[i].Refreshes = state.OpJoinHashed, v.Version() >= meta.Version5
		case op == state.OpJoinHashed:
			err = v.RequireVersion(meta.Version4, "a checked join")
		default:
			err = v.RequireVersion(meta.VersionRescale, "a join")
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

package replica

import (
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// joinsForVersion returns the request with the newest join operation that the cluster
// version allows. It leaves req as it is: the caller may submit it again, also to a leader
// that has not seen this version yet.
func joinsForVersion(v *meta.View, req *raftfsm.Request) (*raftfsm.Request, error) {
	out := req
	for i := range req.Mutations {
		var err error
		switch op := req.Mutations[i].Op; {
		case op == state.OpJoinHashed:
			err = v.RequireVersion(meta.Version4, "a checked join")
		case op != state.OpJoin:
		case v.Version() < meta.Version4:
			err = v.RequireVersion(meta.VersionRescale, "a join")
		default:
			if out == req {
				changed := *req
				changed.Mutations, out = slices.Clone(req.Mutations), &changed
			}
			out.Mutations[i].Op = state.OpJoinHashed
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

package disk

import (
	"slices"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// Adds says whether a request is more than a removal. A cap on stored bytes admits the
// same removals as a full disk.
func Adds(req *raftfsm.Request) bool { return adds(req) }

// maxBookkeepingBytes bounds a request that a nearly full disk takes as bookkeeping.
const maxBookkeepingBytes = 64 << 10

// putsRows says whether a call of branched state stores a row. The others keep small records, and a
// job needs them to start, to delete its rows and to checkpoint that.
func putsRows(m *state.Mutation) bool {
	return branch.ActionOf(m.Value) == branch.Write &&
		slices.ContainsFunc(m.Entries, func(e state.Entry) bool { return !e.Null })
}

func (d *Watch) isBookkeeping(req *raftfsm.Request) bool {
	size := 0
	for i := range req.Mutations {
		m := &req.Mutations[i].Mutation
		for _, e := range m.Entries {
			size += len(e.UserKey) + len(e.Value)
		}
		if m.Op != state.OpBranch || size > maxBookkeepingBytes || !d.node.Bookkeeping(m.State) {
			return false
		}
	}
	return true
}

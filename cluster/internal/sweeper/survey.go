package sweeper

import (
	"bytes"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// restoringMs is up to what age a branch that was opened from a mark counts as a restore.
const restoringMs = 10_000

// Census counts what one state has in one shard. A mark or branch counts once per partition.
type Census struct {
	State           engine.FamilyID
	Keyspace, Name  string
	Marks, Branches int
	// OldestMark is nil if there is no mark.
	OldestMark *branch.Holder
	// GarbageBytes estimates from above what sweeps have yet to collect.
	GarbageBytes uint64
}

// task is a tree that waits for a sweep.
type task struct {
	branch.Partition
	*branch.Backlog
}

// errand is a call that reads no rows.
type errand struct {
	branch.Partition
	call branch.Call
}

// survey is what one view of a shard shows.
type survey struct {
	*raftfsm.Header
	census       []Census
	records      int
	restoring    bool
	owners       map[base.SessionID]bool // of the open branches
	plans        bool
	errands      []errand
	due, pending []task
}

func takeSurvey(v *raftfsm.ReadView, shard Shard) (*survey, error) {
	s := &survey{Header: v.Header, plans: shard.Plans, owners: map[base.SessionID]bool{}}
	for _, d := range v.Declarations() {
		if d.Kind != state.KindBranched {
			continue
		}
		c := Census{State: d.ID, Keyspace: d.Keyspace, Name: d.Name}
		err := v.Layout().WalkBranched(v.Engine(), d.ID, v.Range, func(r branch.Record) bool {
			s.note(&c, r, shard.Ended)
			return true
		})
		if err != nil {
			return nil, err
		}
		s.census = append(s.census, c)
	}
	return s, nil
}

func (s *survey) note(c *Census, r branch.Record, ended func(base.SessionID) bool) {
	s.records++
	kept := func() branch.Partition {
		return branch.Partition{Family: c.State, Group: bytes.Clone(r.Partition.Group), Name: bytes.Clone(r.Partition.Name)}
	}
	switch h := r.Holder; {
	case h == nil:
		c.GarbageBytes += r.Tree.Garbage
		if s.plans && !r.Tree.Prepared {
			s.errands = append(s.errands, errand{kept(), r.Tree.PrepareCall()})
		}
		if r.Tree.Due {
			s.due = append(s.due, task{kept(), r.Tree})
		} else if r.Tree.Pending {
			s.pending = append(s.pending, task{kept(), r.Tree})
		}
	case h.IsMark:
		c.Marks++
		if c.OldestMark == nil || h.CreatedMs < c.OldestMark.CreatedMs {
			c.OldestMark = h
		}
	case h.Incarnation != uint64(s.Incarnation) || ended(base.SessionID(h.Session)):
		s.errands = append(s.errands, errand{kept(), h.ExpireCall()})
	default:
		c.Branches++
		s.restoring = s.restoring || h.Ancestry() > 1 && h.CreatedMs+restoringMs > s.ClockMs
		s.owners[base.SessionID(h.Session)] = true
	}
}

// holds reports whether a new survey would find the same, and nothing to do.
func (s *survey) holds(shard Shard) bool {
	now := shard.Machine.Header()
	if len(s.errands)+len(s.due)+len(s.pending) > 0 || len(s.census) != Count(now) || now.Dropped != s.Dropped ||
		now.Sequence != s.Sequence || now.Epoch != s.Epoch || now.Incarnation != s.Incarnation {
		return false
	}
	for id := range s.owners {
		if shard.Ended(id) {
			return false
		}
	}
	return shard.Plans == s.plans
}

// Count returns how many branched states a shard has.
func Count(h *raftfsm.Header) (n int) {
	for _, d := range h.Declarations() {
		if d.Kind == state.KindBranched {
			n++
		}
	}
	return n
}

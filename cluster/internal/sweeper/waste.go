package sweeper

import (
	"hash/maphash"
	"maps"
	"math"
	"time"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// leastWaste is the least that is worth a compaction.
	leastWaste = 1 << 20
	// removedShare: a state is compacted when a quarter of it is gone, so it rewrites at most three times that.
	removedShare          = 4
	firstRetry, lastRetry = 15 * time.Second, 24 * time.Hour
)

// Waste finds the branched states of a replica whose files are worth compacting. An engine keeps removed rows
// until later writes cause a compaction, and a job that has ended makes none. Its zero value is ready for use.
type Waste struct {
	seed   maphash.Seed
	states map[engine.FamilyID]*stateWaste
	// rest counts the records of the last look. Very many of them make it leave out the next ones.
	rest int
}

type stateWaste struct {
	// partitions has an estimate from above of the bytes of each, by a hash of its name.
	partitions map[uint64]uint64
	live       uint64
	// writes is the same at two looks if no branch was written between them.
	writes uint64
	// removed is of the partitions that have gone since the last compaction. settled is what that
	// left beyond the estimate, such as the records of marks.
	removed, settled uint64
	// An open view may have kept what was left, so it is tried again, ever less often.
	retryAt    time.Time
	retryPause time.Duration
}

// Look returns the states to compact. stored has their bytes in files and in memory. If space is
// short, any removed partition counts.
func (w *Waste) Look(v *raftfsm.ReadView, stored map[engine.FamilyID]uint64, short bool) ([]engine.FamilyID, error) {
	if w.rest -= recordsPerRound; w.rest > 0 {
		return nil, nil
	}
	w.rest = 0
	if w.states == nil {
		w.seed = maphash.MakeSeed()
	}
	var due []engine.FamilyID
	states := map[engine.FamilyID]*stateWaste{}
	for _, d := range v.Declarations() {
		if d.Kind != state.KindBranched {
			continue
		}
		now, err := w.measure(v, d.ID)
		if err != nil {
			return nil, err
		}
		if before := w.states[d.ID]; before != nil && now.follow(before, stored[d.ID], short) {
			due = append(due, d.ID)
		}
		states[d.ID] = now
	}
	w.states = states
	return due, nil
}

func (w *Waste) measure(v *raftfsm.ReadView, id engine.FamilyID) (*stateWaste, error) {
	s, swept := &stateWaste{partitions: map[uint64]uint64{}}, map[uint64]uint64{}
	err := v.Layout().WalkBranched(v.Engine(), id, v.Range, func(r branch.Record) bool {
		w.rest++
		name := maphash.Bytes(w.seed, r.Partition.Group) ^ maphash.Bytes(w.seed, r.Partition.Name)
		switch h := r.Holder; {
		case h != nil:
			s.partitions[name] = max(s.partitions[name], h.Changed())
			if !h.IsMark {
				s.writes += h.Writes
			}
		case r.Tree.SweptMs != 0:
			swept[name] += r.Tree.KeptBytes + r.Tree.Garbage
		}
		return true
	})
	maps.Copy(s.partitions, swept)
	for _, size := range s.partitions {
		s.live += size
	}
	return s, err
}

// follow takes over from the look before, and reports whether the state is due.
func (s *stateWaste) follow(before *stateWaste, stored uint64, short bool) bool {
	s.removed, s.retryAt, s.retryPause = before.removed, before.retryAt, before.retryPause
	if time.Now().Before(s.retryAt) {
		s.settled = before.settled
	}
	for name, size := range before.partitions {
		if _, stays := s.partitions[name]; !stays {
			s.removed += size
		}
	}
	if s.removed >= leastWaste && (short || s.removed*removedShare >= s.live+s.removed) {
		return true
	}
	// This finds deleted rows, and partitions that went before a restart. Writes compact a busy state anyway.
	return s.writes == before.writes && stored > 2*s.live+s.settled+leastWaste
}

// Live estimates from above the bytes that a state still needs. It has no bound for one that is not branched.
func (w *Waste) Live(id engine.FamilyID) uint64 {
	if s := w.states[id]; s != nil {
		return s.live
	}
	return math.MaxUint64
}

// Compacted notes the size that a state has after a compaction.
func (w *Waste) Compacted(id engine.FamilyID, stored uint64) {
	if s := w.states[id]; s != nil {
		s.removed, s.settled = 0, stored-min(stored, s.live)
		if s.retryPause = min(max(2*s.retryPause, firstRetry), lastRetry); stored <= 2*s.live+leastWaste {
			s.retryPause = 0
		}
		s.retryAt = time.Now().Add(s.retryPause)
	}
}

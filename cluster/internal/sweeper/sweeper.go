package sweeper

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// entryBytes is the budget of one log entry. The shard's writes wait while it is applied.
	entryBytes = 512 << 10
	// callBytes is what a call counts besides its rows.
	callBytes = 4 << 10
	// plannedBytes is the size from which a tree's sweep is planned. A smaller one is cheap to apply.
	plannedBytes = 64 << 10
	// planGain is how many times an entry's budget the plans for due trees read. No write waits for that.
	planGain = 16
	// maxEntries bounds a round, so that the survey is renewed.
	maxEntries = 256
	// recordsPerRound spaces out the surveys of a shard with very many marks.
	recordsPerRound = 10_000
	// yieldRounds is for how long sweeps give way to a job that restores, since both read all of its
	// state. Then they run for as many rounds, so that a job that restarts again and again cannot stop them.
	yieldRounds = 20
)

// Shard is the replica that a Sweeper looks after.
type Shard struct {
	Machine *raftfsm.Machine
	// Write logs a request and waits until it is applied.
	Write func(*raftfsm.Request) error
	// Ended reports whether a session is known to have ended.
	Ended func(base.SessionID) bool
	// Plans says that the cluster's version allows the leader to read for the other replicas.
	Plans bool
}

// Sweeper is ready for use as a zero value.
type Sweeper struct {
	last  atomic.Pointer[survey]
	rest  int // rounds until the next survey
	cycle int // rounds until sweeps may give way again
}

// Census is that of the newest survey, in the order of the states' ids.
func (s *Sweeper) Census() []Census {
	if last := s.last.Load(); last != nil {
		return last.census
	}
	return nil
}

// Forget empties the census. A replica that does not lead calls it.
func (s *Sweeper) Forget() { s.last.Store(nil) }

// Round closes abandoned branches, prepares new trees, sweeps those that are due, and spends one entry
// on the others, so that all garbage goes in the end. After a restore, it spends one entry on all.
func (s *Sweeper) Round(shard Shard) error {
	s.cycle = max(0, s.cycle-1)
	if s.rest > 0 {
		s.rest--
		return nil
	}
	if last := s.last.Load(); last != nil && last.holds(shard) {
		return nil
	}
	v, err := shard.Machine.View()
	if err != nil {
		return err
	}
	found, err := takeSurvey(v, shard)
	v.Close()
	if err != nil {
		return err
	}
	s.last.Store(found)
	s.rest = found.records / recordsPerRound
	r := round{shard, found.Header}
	for part := range slices.Chunk(found.errands, entryBytes/callBytes) {
		if err := r.run(part); err != nil {
			return err
		}
	}
	if found.restoring && s.cycle == 0 {
		s.cycle = 2 * yieldRounds
	}
	if s.cycle > yieldRounds {
		return r.sweep(slices.Concat(found.due, found.pending), 1, 1)
	}
	if err := r.sweep(found.due, maxEntries, planGain); err != nil {
		return err
	}
	return r.sweep(found.pending, 1, 1)
}

// round proposes what one survey has found. The shard refuses it after a split, merge or rollback.
type round struct {
	Shard
	surveyed *raftfsm.Header
}

func (r round) request() *raftfsm.Request {
	return &raftfsm.Request{Incarnation: r.surveyed.Incarnation, Epoch: r.surveyed.Epoch}
}

func (r round) add(req *raftfsm.Request, p branch.Partition, call branch.Call) error {
	m, err := state.Layout{M: r.surveyed.M}.BranchMutation(p, call)
	req.Mutations = append(req.Mutations, raftfsm.Mutation{Ordinal: uint32(len(req.Mutations)), Mutation: m})
	return err
}

func (r round) run(errands []errand) error {
	req := r.request()
	for _, e := range errands {
		if err := r.add(req, e.Partition, e.call); err != nil {
			return err
		}
	}
	return r.Write(req)
}

// sweep logs up to so many entries, for the trees that have waited longest first. It stops when
// one of them is restored from, so that the next survey sees that.
func (r round) sweep(tasks []task, entries int, gain uint64) error {
	tasks = slices.SortedStableFunc(slices.Values(tasks), func(a, b task) int { return cmp.Compare(a.SweptMs, b.SweptMs) })
	for ; entries > 0 && len(tasks) > 0; entries-- {
		req, err := r.entry(tasks, gain)
		if err != nil {
			return err
		}
		if err := r.Write(req); err != nil {
			return err
		}
		n := len(req.Mutations)
		unfinished, restored, err := r.unfinished(tasks[:n])
		if err != nil || restored {
			return err
		}
		tasks = tasks[n-len(unfinished):]
		copy(tasks, unfinished)
	}
	return nil
}

// entry returns a request with one call for each of the first tasks. Its plans read gain times their budget.
func (r round) entry(tasks []task, gain uint64) (*raftfsm.Request, error) {
	v, err := r.Machine.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	req := r.request()
	for left := uint64(entryBytes); left > 0 && len(req.Mutations) < len(tasks); {
		t := tasks[len(req.Mutations)]
		cost := min(left, 2*t.Left+callBytes)
		call := t.SweepCall(cost)
		if r.Plans && t.KeptBytes+t.Garbage >= plannedBytes {
			var spent uint64
			call, spent, err = t.PlanSweep(v.Engine(), t.Tree, branch.PlanLimits{Budget: left * gain, Bytes: int(left)})
			if err != nil {
				return nil, err
			}
			cost = max(spent/gain, uint64(len(call.Plan))) + callBytes
		}
		left -= min(left, cost+uint64(len(t.Name)))
		if err := r.add(req, t.Partition, call); err != nil {
			return nil, err
		}
	}
	return req, nil
}

// unfinished returns the tasks whose sweep goes on, unless one of them has been restored from.
func (r round) unfinished(tasks []task) (out []task, restored bool, err error) {
	v, err := r.Machine.View()
	if err != nil {
		return nil, false, err
	}
	defer v.Close()
	for _, t := range tasks {
		now, err := t.Partition.Backlog(v.Engine(), t.Tree)
		if err != nil {
			return nil, false, err
		}
		if now != nil && now.Opens > t.Opens {
			return nil, true, nil
		}
		if now != nil && now.Running {
			now.Left = entryBytes // the estimate may be too low
			out = append(out, task{t.Partition, now})
		}
	}
	return out, false, nil
}

package accel

import (
	"errors"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

// tunable is implemented by engines that have memtables and table files.
type tunable interface {
	TakeUsage(engine.FamilyID) (tuning.Usage, error)
	Tune(engine.FamilyID, tuning.Switches) error
	Describe(engine.FamilyID) (tuning.Storage, error)
}

// Configure sets the switches of all states. It may run beside the writer. A store
// starts with everything on auto.
func (s *Store) Configure(switches func(engine.FamilyID) tuning.Switches) error {
	s.tuning.Lock()
	defer s.tuning.Unlock()
	var forced, folding bool
	err := s.eachState(func(f *family) error {
		f.switches = switches(f.id)
		f.uncached.Store(f.switches.Cache == tuning.Off)
		f.folding.Store(f.switches.Merge == tuning.Off)
		forced, folding = forced || f.switches.Cache == tuning.On, folding || f.folding.Load()
		return s.tune(f)
	})
	s.bypass.disabled.Store(forced)
	s.folding.Store(folding)
	return err
}

// Adapt ends an interval of observation and revises the switches that are on auto. It
// also writes a full epoch back, so that an idle store keeps no more than its share.
// Call it about once a second. It may run beside the writer.
func (s *Store) Adapt() error {
	if err := s.writeBackIfDue(); err != nil {
		return err
	}
	below, ok := s.below.(tunable)
	if !ok {
		return nil
	}
	s.tuning.Lock()
	defer s.tuning.Unlock()
	return s.eachState(func(f *family) error {
		usage, err := below.TakeUsage(f.id)
		if err != nil {
			return err
		}
		before := f.resolved()
		f.advisor.Observe(usage)
		after := f.resolved()
		if after.Memtable != before.Memtable {
			s.memtableChanges.Add(1)
		}
		if after.Filter != before.Filter {
			s.filterChanges.Add(1)
		}
		if usage.OrderedScans > 0 { // the engine may want to end a hash memtable by now
			f.tuned = tuning.Switches{}
		}
		return s.tune(f)
	})
}

func (s *Store) writeBackIfDue() error {
	if s.pending.Load() == nil {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if e := s.pending.Load(); e != nil && (e.bytes > s.driver.share() || e.worn()) {
		return s.writeBackLocked()
	}
	return nil
}

// Adaptations counts the changes that Adapt has made.
func (s *Store) Adaptations() (memtables, filters uint64) {
	return s.memtableChanges.Load(), s.filterChanges.Load()
}

// eachState calls do for every state, and ignores those that are dropped meanwhile.
func (s *Store) eachState(do func(*family) error) (all error) {
	for id, f := range *s.families.Load() {
		if id == engine.MetaFamily {
			continue
		}
		if err := do(f); !errors.Is(err, base.ErrNotFound) {
			all = errors.Join(all, err)
		}
	}
	return all
}

func (s *Store) tune(f *family) error {
	below, ok := s.below.(tunable)
	to := f.resolved()
	if !ok || to == f.tuned && !to.Bulk {
		return nil
	}
	err := below.Tune(f.id, to)
	if err == nil {
		f.tuned = to
	}
	return err
}

// resolved returns the switches with the advisor's choices filled in.
func (f *family) resolved() tuning.Switches {
	to := f.switches
	to.Memtable, to.Filter = f.advisor.Memtable().Unless(to.Memtable).Active, f.advisor.Filter().Unless(to.Filter).Active
	if to.Bulk && to.Compression == "" {
		to.Compression = tuning.LZ4
	}
	return to
}

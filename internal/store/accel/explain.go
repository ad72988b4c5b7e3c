package accel

import (
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

// Explain returns what a state uses and why, by the name of the switch.
func (s *Store) Explain(id engine.FamilyID) (map[string]tuning.Choice, error) {
	f := (*s.families.Load())[id]
	if f == nil {
		return nil, fmt.Errorf("the replica does not have state %d yet: %w", id, base.ErrNotFound)
	}
	var storage tuning.Storage
	err := as(s, func(below tunable) (err error) {
		storage, err = below.Describe(id)
		return err
	})
	if err != nil {
		return nil, err
	}
	return s.choices(f, storage), nil
}

// Choices is Explain without a look at the files, so only Active is meaningful. It is
// nil for a state that the store does not have.
func (s *Store) Choices(id engine.FamilyID) map[string]tuning.Choice {
	if f := (*s.families.Load())[id]; f != nil {
		return s.choices(f, tuning.Storage{})
	}
	return nil
}

func (s *Store) choices(f *family, storage tuning.Storage) map[string]tuning.Choice {
	s.tuning.Lock()
	defer s.tuning.Unlock()
	memtable := f.advisor.Memtable().Unless(f.switches.Memtable)
	if memtable.Active != storage.Memtable {
		memtable.Reason += "; the current memtable stays " + storage.Memtable + " until it is flushed"
	}
	merge := tuning.Choice{Active: tuning.Off, Reason: "the state has no function with an exact merge operator"}
	if f.options.Merge != engine.MergeNone {
		merge = tuning.Choice{Active: tuning.On, Reason: fmt.Sprintf("adds need no read; at most %d operands per key in a memtable", storage.MaxOperands)}
	}
	compression := tuning.Choice{Active: "tiered", Reason: "LZ4 on the top two levels in use, zstd below"}
	if f.switches.Bulk {
		compression = tuning.Choice{Active: tuning.LZ4, Reason: "the rows of a branched state are often rewritten"}
	}
	compression = compression.Unless(f.switches.Compression)
	var filterBytes uint64
	for _, t := range storage.Tables {
		compression.Reason += fmt.Sprintf("; L%d %s %d bytes in %d", t.Level, t.Codec, t.RawBytes, t.DataBytes)
		filterBytes += t.FilterBytes
	}
	filter := f.advisor.Filter().Unless(f.switches.Filter)
	filter.Reason += fmt.Sprintf("; %d bytes of filters", filterBytes)
	return map[string]tuning.Choice{
		tuning.Cache: s.explainCache(f), tuning.Memtable: memtable, tuning.Filter: filter,
		tuning.Merge: merge.Unless(f.switches.Merge), tuning.Compression: compression,
	}
}

func (s *Store) explainCache(f *family) tuning.Choice {
	c := tuning.Choice{Active: tuning.On, Reason: "the shard is not bypassing it"}
	if s.bypass.active() {
		c = tuning.Choice{Active: "bypassed", Reason: fmt.Sprintf("the shard's hit ratio was below %d %%", minHitPercent)}
	}
	c = c.Unless(f.switches.Cache)
	c.Reason += fmt.Sprintf("; it saved %d of %d cached writes", f.coalesced.Load(), f.cached.Load())
	return c
}

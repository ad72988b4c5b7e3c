package accel

import (
	"errors"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

// family is what a store knows about one family of the engine.
type family struct {
	id      engine.FamilyID
	options engine.FamilyOptions
	// cached counts the writes that went into an epoch, and coalesced those of them that
	// found their key there.
	cached, coalesced atomic.Uint64

	// These are guarded by Store.tuning.
	switches tuning.Switches
	advisor  tuning.Advisor
	tuned    tuning.Switches // what the engine was told last
	// These tell the writer that the cache switch or the merge switch is off.
	uncached, folding atomic.Bool
}

// families is replaced, never changed.
type families map[engine.FamilyID]*family

func (s *Store) loadFamilies() {
	old, next := *s.families.Load(), families{}
	for id, o := range s.Families() {
		if next[id] = old[id]; next[id] == nil {
			next[id] = &family{id: id, options: o, advisor: tuning.Advisor{Collection: o.Use == engine.UseScanned}}
			if id != engine.MetaFamily {
				_ = s.tune(next[id]) // the next Configure tries again
			}
		}
	}
	s.families.Store(&next)
}

var errWriteThrough = errors.New("the batch cannot be cached")

// accept reports whether an epoch can hold b. Range deletions go to the engine, and so
// does everything that the engine may refuse.
func (fs families) accept(b *engine.Batch) bool {
	var f *family
	return b.Each(func(kind engine.OpKind, id engine.FamilyID, _, value []byte) error {
		if f == nil || f.id != id {
			f = fs[id]
		}
		if f == nil || f.uncached.Load() || kind == engine.OpDeleteRange {
			return errWriteThrough
		}
		folds := kind == engine.OpMerge || kind == engine.OpPut && f.options.Merge != engine.MergeNone
		if folds && !engine.Foldable(f.options.Merge, value) {
			return errWriteThrough
		}
		return nil
	}) == nil
}

package rocks

// #include "native.h"
// #cgo noescape ks_range_deletions
// #cgo nocallback ks_range_deletions
import "C"

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxSkippedRows is how many deleted rows scans walk over before the store is flushed.
	// A flushed file with many deletions is compacted at once (native_store.cc).
	maxSkippedRows = 512 << 10
	// maxRangeDeletions bounds those in the memtables, because the first read after each
	// one sorts them all.
	maxRangeDeletions = 256
	// upkeepPause is the wait before upkeep looks again at files that were still changing.
	upkeepPause = time.Second
)

// upkeep is the work that keeps an old store as fast as a new one. It runs on a goroutine
// of its own while there is any.
type upkeep struct {
	running, wanted, flush atomic.Bool
	due                    atomic.Bool  // a timer is going to start it
	skipped                atomic.Int64 // rows, by all scans
	written                int64        // bytes, since the last run; under the writer's lock
	// rewriting is shared by the calls that compact chosen files. A merge would move them.
	rewriting sync.RWMutex
}

// holdMerges keeps small files from being merged until release is called.
func (s *Store) holdMerges() (release func()) {
	s.upkeep.rewriting.RLock()
	return s.upkeep.rewriting.RUnlock
}

// noteWrite is called under the writer's lock.
func (s *Store) noteWrite(bytes int) {
	u := &s.upkeep
	if C.ks_range_deletions(s.c) > maxRangeDeletions {
		u.flush.Store(true)
	}
	if u.written += int64(bytes); u.written >= s.driver.options.FamilyBufferBytes || u.flush.Load() {
		u.written = 0
		s.startUpkeep()
	}
}

func (s *Store) noteSkipped(rows int) {
	if rows == 0 {
		return
	}
	if all := s.upkeep.skipped.Add(int64(rows)); all/maxSkippedRows > (all-int64(rows))/maxSkippedRows {
		s.upkeep.flush.Store(true)
		s.startUpkeep()
	}
}

func (s *Store) startUpkeep() {
	u := &s.upkeep
	if s.driver.options.FlinkDefaults || s.abs == "" {
		return
	}
	if u.wanted.Store(true); !u.running.CompareAndSwap(false, true) || !s.gate.enter() {
		return
	}
	go func() {
		defer s.gate.leave()
		for again := true; again; again = u.wanted.Load() && u.running.CompareAndSwap(false, true) {
			u.wanted.Store(false)
			s.keepUp()
			u.running.Store(false)
		}
	}()
}

// startUpkeepLater serves a store that has gone idle, where no write or flush starts the next run.
func (s *Store) startUpkeepLater() {
	if s.upkeep.due.CompareAndSwap(false, true) {
		time.AfterFunc(upkeepPause, func() {
			s.upkeep.due.Store(false)
			s.startUpkeep()
		})
	}
}

// keepUp ignores errors. One that lasts stands as the store's background error, and after
// any other the next run tries again.
func (s *Store) keepUp() {
	if s.failed() != nil || s.roomToKeepUp() != nil {
		return
	}
	if s.upkeep.flush.Load() {
		if s.flush() != nil {
			return
		}
		s.upkeep.flush.Store(false)
	}
	if !s.upkeep.rewriting.TryLock() {
		s.startUpkeepLater()
		return
	}
	defer s.upkeep.rewriting.Unlock()
	live, release := s.holdFamilies()
	defer release()
	var again C.int
	for _, f := range live {
		_ = take(C.ks_merge_small_files(s.c, f.ref, &again))
	}
	if again != 0 {
		s.startUpkeepLater()
	}
}

func (s *Store) roomToKeepUp() error { return s.room(2*targetFileBytes + familyRoom) }

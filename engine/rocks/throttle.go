package rocks

// #include "native.h"
import "C"

import (
	"math"
	"sync/atomic"
	"time"
)

// RocksDB holds writes back from 20 files on level 0 and stops them at 36, for seconds at a
// time. From half as many, each write waits a little, and longer with every further file. That
// also leaves the processors to the compactions. A backlog on the lower levels counts as such files.
const (
	throttleFiles, heaviestFiles = 10, 20
	// firstDelay is the wait for a MiB at throttleFiles. It doubles with every second file.
	firstDelay = 20 * time.Millisecond
	// maxDelay bounds the wait of a small write, and maxOwed any wait and what is carried over.
	maxDelay, maxOwed = 50 * time.Millisecond, 3 * time.Second
	// lookBytes are written between two looks at level 0 while nothing waits.
	lookBytes = 1 << 20
)

type throttle struct {
	owed   atomic.Int64 // a time.Duration
	files  atomic.Int64 // the backlog at the last look
	unseen int          // under the writer's lock
}

func delayOf(bytes, files int) time.Duration {
	if files < throttleFiles {
		return 0
	}
	return time.Duration(float64(firstDelay) * math.Exp2(float64(min(files, heaviestFiles)-throttleFiles)/2) * float64(bytes) / (1 << 20))
}

// charge notes a write. The caller holds the writer's lock.
func (s *Store) charge(bytes int) {
	t := &s.throttle
	if t.unseen += bytes; s.driver.options.FlinkDefaults || t.unseen < lookBytes && t.files.Load() < throttleFiles {
		return
	}
	files := int(C.ks_backlog(s.c, throttleFiles))
	t.files.Store(int64(files))
	t.unseen = 0
	if delay := delayOf(bytes, files); delay > 0 {
		t.owed.Store(min(t.owed.Load()+int64(delay), int64(maxOwed)))
	} else {
		t.owed.Store(0)
	}
}

// nextWait is that of a write. A large one waits for as long as it is going to owe, or a
// stream of them would never pay.
func (t *throttle) nextWait(bytes int) time.Duration {
	return min(time.Duration(t.owed.Load()), max(maxDelay, delayOf(bytes, int(t.files.Load()))))
}

// pay waits for earlier writes before one of so many bytes. The caller holds no lock.
func (s *Store) pay(bytes int) {
	wait := s.throttle.nextWait(bytes)
	if wait < time.Millisecond {
		return
	}
	s.throttle.owed.Add(-int64(wait))
	select {
	case <-time.After(wait):
	case <-s.closing:
	}
}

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
// also leaves the processors to the compactions.
const (
	throttleFiles, heaviestFiles = 10, 20
	// firstDelay is the wait for a MiB at throttleFiles. It doubles with every second file.
	firstDelay = 20 * time.Millisecond
	// maxDelay bounds one wait, and maxOwed what is carried over to later writes.
	maxDelay, maxOwed = 50 * time.Millisecond, time.Second
	// lookBytes are written between two looks at level 0 while nothing waits.
	lookBytes = 1 << 20
)

type throttle struct {
	owed atomic.Int64 // a time.Duration
	// These are under the writer's lock.
	files, unseen int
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
	if t.unseen += bytes; s.driver.options.FlinkDefaults || t.unseen < lookBytes && t.files < throttleFiles {
		return
	}
	t.files, t.unseen = int(C.ks_level0_files(s.c, throttleFiles)), 0
	if delay := delayOf(bytes, t.files); delay > 0 {
		t.owed.Store(min(t.owed.Load()+int64(delay), int64(maxOwed)))
	} else {
		t.owed.Store(0)
	}
}

// pay waits for earlier writes. The caller holds no lock.
func (s *Store) pay() {
	wait := min(time.Duration(s.throttle.owed.Load()), maxDelay)
	if wait < time.Millisecond {
		return
	}
	s.throttle.owed.Add(-int64(wait))
	select {
	case <-time.After(wait):
	case <-s.closing:
	}
}

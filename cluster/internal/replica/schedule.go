package replica

import (
	"hash/crc32"
	"time"
)

const (
	// shortPeriod is the longest period that simply starts again with the process. Longer
	// ones wait as long after a start, so that they do not slow down the replica's catch-up.
	shortPeriod = 10 * time.Minute
	// A turn that was at most 1/missedPart of a period before the start is made up for.
	missedPart = 4
)

// schedule times periodic work. Long periods follow the wall clock, so that they survive
// restarts and rebuilt replicas without a record on disk.
type schedule struct {
	started, last time.Time
}

func newSchedule(now time.Time) schedule { return schedule{started: now, last: now} }

func (s *schedule) done(now time.Time) { s.last = now }

// due reports whether it is the work's turn. Work of other names has its turns at other times.
func (s *schedule) due(now time.Time, periodMs uint64, name string) bool {
	if periodMs <= uint64(shortPeriod.Milliseconds()) {
		return uint64(now.Sub(s.last).Milliseconds()) >= periodMs
	}
	phase := uint64(float64(crc32.ChecksumIEEE([]byte(name))) / (1 << 32) * float64(periodMs))
	from := uint64(s.last.UnixMilli())
	if s.last.Equal(s.started) {
		from -= min(from, periodMs/missedPart)
	}
	return now.Sub(s.started) >= shortPeriod && (uint64(now.UnixMilli())+phase)/periodMs != (from+phase)/periodMs
}

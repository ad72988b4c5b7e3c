package state

import (
	"bytes"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	cursorSweep = 'W'
	// maxSwept bounds the timers that one page looks at, those of other partitions included.
	maxSwept = 2 * MaxPageItems
)

// TimerShare selects the timers whose partition, modulo Of, is among Partitions, which ascend.
type TimerShare struct {
	Partitions []uint32
	Of         uint32
}

func (s TimerShare) validate() error {
	if s.Of == 0 || !slices.IsSorted(s.Partitions) {
		return base.Invalid("timer_share", "give the worker's partitions in ascending order, and the number of all")
	}
	return nil
}

// sweepTimers pages through the due timers by key group and time. Its cursor passes those of other workers, so one
// that has stopped does not make each page of the others slower than the last.
func (l Layout) sweepTimers(r engine.Reader, d *Declaration, q *Query, page *budget, a *Answer) error {
	from, _, err := l.resumeGroups(q, cursorSweep, a.Groups.Groups)
	if err != nil {
		return err
	}
	first, err := l.firstTimers(r, d, a.Groups.Groups)
	slices.SortFunc(first, func(a, b Timer) int { return int(a.Group) - int(b.Group) })
	share, left := q.Groups.Share, maxSwept
	for i := 0; i < len(first) && err == nil && a.Next == nil; i++ {
		lo, hi := l.timersFrom(first[i].Group, first[i].TimeMs), l.timersFrom(first[i].Group, q.Groups.nowMs()+1)
		if bytes.Compare(lo, from) < 0 {
			lo = from
		}
		if bytes.Compare(lo, hi) >= 0 {
			continue
		}
		err = l.eachTimer(r, d, lo, hi, 0, func(t Timer, key []byte) bool {
			_, own := slices.BinarySearch(share.Partitions, t.Partition%share.Of)
			if left--; left < 0 || own && !page.take(len(key)+32) {
				return pauseGroups(a, cursorSweep, t.Group, key)
			}
			if own {
				a.Groups.Timers = append(a.Groups.Timers, t)
			}
			return true
		})
	}
	return err
}

package state_test

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// groupPages reads pages of two items from all key groups.
func groupPages(e *env, d *state.Declaration, kind state.QueryKind, g state.GroupQuery, f func(state.Answer)) {
	g.Groups, g.At.Range = keygroup.FullRange(e.l.M), keygroup.FullRange(e.l.M)
	for q := (state.Query{State: d.ID, Kind: kind, Groups: &g, Limit: 2}); !g.Groups.Empty(); {
		a := e.read(d, &q)
		f(a)
		g.Groups.Lo, q.Cursor = a.Groups.Groups.Hi, a.Next
	}
}

func TestSpanIsReplacedOnlyByWhoKnowsItsStamp(t *testing.T) {
	job := decl(1, state.KindJob, keygroup.Bytes, "")
	e := newEnv(t, 8, job)
	write := func(name string, lo uint32, follows, stamp uint64) *state.Mutation {
		s := owner.Span{Partition: name, Lo: lo, Hi: lo + 4, Stamp: stamp}
		return &state.Mutation{State: job.ID, Op: state.OpSpan, Group: keygroup.Group(lo),
			Value: state.SpanValue(follows, s.Append(nil))}
	}
	for i := range uint32(6) {
		e.do(job, write([]string{"", "a", "b"}[i%3], i/3*4, 0, 1))
	}
	e.refused(base.ErrFenced, "version", job, write("a", 0, 0, 2))
	e.refused(base.ErrFenced, "version", job, write("c", 0, 1, 2))
	e.refused(base.ErrInvalid, "key_groups", job, write("c", 5, 0, 2))
	e.refused(base.ErrInvalid, "value", job, &state.Mutation{State: job.ID, Op: state.OpSpan, Value: []byte{1}})
	e.do(job, write("a", 0, 1, 2))
	e.do(job, write("b", 4, 1, 0))
	got := ""
	groupPages(e, job, state.QuerySpans, state.GroupQuery{}, func(a state.Answer) {
		for _, b := range a.Elements {
			s, _ := owner.ParseSpan(b)
			got += fmt.Sprintf("%s@%d:%d ", s.Partition, s.Lo, s.Stamp)
		}
	})
	if got != "@0:1 a@0:2 b@0:1 @4:1 a@4:1 " {
		t.Errorf("got %s", got)
	}
	golden(t, "spans.txt", dump(e, e.store, job.ID))
}

func TestSweepPassesTheTimersOfOtherPartitions(t *testing.T) {
	timers := decl(1, state.KindEventTimers, keygroup.Int64, "")
	e := newEnv(t, 4, timers)
	set := func(timeMs uint64, partition uint32) {
		m := e.at(timers, "k").mutation(state.OpTimerSet)
		m.Value = state.PartitionTimerValue(timeMs, partition)
		e.do(timers, m)
	}
	set(0, 1)
	golden(t, "partition-timer.txt", dump(e, e.store, timers.ID))
	for ms := range uint64(21_000) {
		set(ms, 2)
	}
	for i := range uint32(12) {
		set(30_000+uint64(i), i)
	}
	var pages [][]uint32
	g := state.GroupQuery{WatermarkMs: new(uint64(30_007)), Share: state.TimerShare{Partitions: []uint32{1}, Of: 3}}
	groupPages(e, timers, state.QuerySweepTimers, g, func(a state.Answer) {
		var page []uint32
		for _, timer := range a.Groups.Timers {
			page = append(page, timer.Partition)
		}
		pages = append(pages, page)
	})
	if fmt.Sprint(pages) != "[[] [1 4] [7]]" {
		t.Errorf("got %v", pages)
	}
}

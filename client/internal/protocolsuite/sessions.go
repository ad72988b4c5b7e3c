package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// laterRefusal has a reason that no client knows.
var laterRefusal = &base.Sentinel{Reason: "of_a_later_release", Outcome: base.OutcomeNotApplied}

func throttled(field string, after time.Duration) error {
	return &base.Error{Cause: base.ErrOverloaded, Field: field, RetryAfter: after, Ordinal: -1}
}

func sessionScenarios() []scenario {
	return slices.Concat(
		bothWays("S5 B6", "a write without an answer ends at its timeout, in doubt", func(t *trial) {
			t.openImpatient()
			t.always(deed{Apply: true})
			t.want(t.add(low, "a"), "error * unknown")
		}),
		bothWays("S5 B6", "a write that was only refused is given up as not applied", func(t *trial) {
			t.openImpatient()
			t.always(deed{Refuse: throttled("", time.Minute)})
			t.want(t.add(low, "a"), "error * not_applied")
		}),
		bothWays("S5 B6", "a refusal does not take away the doubt of a lost answer", func(t *trial) {
			t.openImpatient()
			t.next(answerLost, deed{Refuse: throttled("", time.Minute)})
			t.want(t.add(low, "a"), "error * unknown")
		}),
		bothWays("S1", "the session is renewed and closed", sessionIsRenewedAndClosed),
		bothWays("S2", "each write has a higher number", func(t *trial) {
			t.open()
			t.next(deed{Refuse: base.ErrInvalid})
			t.want(t.add(low, "a"), "error invalid_argument")
			t.want(t.add(high, "b"), "ok")
			a, b := t.arrival("a"), t.arrival("b")
			t.check(a.Session != 0 && (b.Session != a.Session || b.Sequence > a.Sequence), "the numbers do not grow")
		}),
		[]scenario{{"S3", "concurrent writes do not overtake each other's numbers", "concurrent", concurrentWrites}},
		bothWays("S4", "whatever happens to the first attempt, the write applies once", oneFaultIsRepaired),
		bothWays("S5", "a final refusal is not repeated", finalRefusals),
		bothWays("S5", "a final refusal after a lost answer is in doubt", func(t *trial) {
			t.open()
			for _, s := range []*base.Sentinel{base.ErrQuota, base.ErrUndeclared, base.ErrPermission, laterRefusal} {
				t.next(answerLost, deed{Refuse: s})
				t.want(t.add(low, "a"), "error "+string(s.Reason)+" unknown")
			}
			t.next(answerLost, deed{Refuse: base.ErrPrecondition}) // the session records this one
			t.want(t.add(low, "a"), "error precondition_failed not_applied")
		}),
		bothWays("S5 B6", "a write in doubt is not sent under the next session", func(t *trial) {
			t.open()
			t.next(deed{Apply: true, Cut: true, Status: base.ErrShuttingDown}, deed{Refuse: base.ErrSessionEnded})
			t.want(t.add(low, "a"), "error session_ended unknown")
			t.With(t.endSessionsLocked)
			t.addAfterSessionEnd("b")
			t.wantApplied("a", "b")
		}),
		bothWays("S5", "a session that has run out is replaced", func(t *trial) {
			t.open()
			t.want(t.add(low, "a"), "ok")
			t.With(t.endSessionsLocked)
			t.addAfterSessionEnd("b")
			t.wantApplied("a", "b")
		}),
		[]scenario{{"S6", "a write of broadcast state applies once", "broadcast", func(t *trial) {
			t.open()
			t.next(answerLost)
			t.ok("put k a")
			t.ok("put k b")
			t.wantApplied("a", "b")
		}}},
	)
}

// addAfterSessionEnd allows that the write which finds the session ended is refused.
func (t *trial) addAfterSessionEnd(value string) {
	if answer := t.add(low, value); answer != "ok" {
		t.want(answer, "error session_ended not_applied")
		t.want(t.add(low, value), "ok")
	}
}

func sessionIsRenewedAndClosed(t *trial) {
	t.With(func() { t.LeaseMs = 1500 })
	t.open()
	begun := time.Now()
	t.await("two renewals", func() (renewed bool) {
		t.check(time.Since(begun) < 25*time.Second, "a lease of 1.5 s was granted, and is not renewed in time")
		t.want(t.add(low, "a"), "ok")
		<-time.After(100 * time.Millisecond)
		session := t.arrival("a").Session
		t.With(func() { renewed = session != 0 && t.Sessions[session].Renewals >= 2 })
		return renewed
	})
	t.ok("close")
	session := t.arrival("a").Session
	t.With(func() { t.check(t.Sessions[session].Ended, "the session was not closed") })
}

func concurrentWrites(t *trial) {
	t.open()
	release := make(chan struct{})
	t.next(deed{Apply: true, Reply: true, Delay: release})
	t.send("add-concurrently", low, "a b c d")
	t.await("a request", func() bool { _, n := t.Seen(); return n > 0 })
	<-time.After(moment)
	close(release)
	t.want(t.receive(), "ok")
	applied, _ := t.Seen()
	t.check(slices.Equal(slices.Sorted(slices.Values(applied)), []string{"a", "b", "c", "d"}), "applied %q", applied)
}

func oneFaultIsRepaired(t *trial) {
	faults := map[string]deed{
		"answer-lost": answerLost, "request-lost": requestLost,
		"answered-twice":   {Apply: true, Reply: true, Twice: true},
		"cut-after-answer": {Apply: true, Reply: true, Cut: true},
	}
	for _, s := range []*base.Sentinel{base.ErrOutcomeUnknown, base.ErrInternal, base.ErrOverloaded, base.ErrDeadline,
		base.ErrSessionOrder, base.ErrSessionStale, base.ErrSessionWindow, base.ErrNotReady, base.ErrNoQuorum,
		base.ErrNotLeader, base.ErrShuttingDown, base.ErrDamaged, base.ErrDiskFailed, base.ErrDiskFull,
		base.ErrWrongRange} {
		faults[string(s.Reason)] = deed{Refuse: s}
	}
	t.open()
	names := slices.Sorted(maps.Keys(faults))
	for _, name := range names {
		t.next(faults[name])
		t.want(t.add(low, name), "ok")
		all := t.attempts(name)
		t.check(!faults[name].Reply || len(all) == 1, "%s: an answered write was sent again", name)
		for _, a := range all {
			t.check(a.Session == all[0].Session && a.Sequence == all[0].Sequence, "%s: the number has changed", name)
		}
	}
	t.wantApplied(names...)
}

func finalRefusals(t *trial) {
	t.open()
	for _, s := range []*base.Sentinel{base.ErrPrecondition, base.ErrInvalid, base.ErrTooLarge, base.ErrUndeclared,
		base.ErrWrongKind, base.ErrOutOfRange, base.ErrConflict, base.ErrUnsupported, base.ErrQuota,
		base.ErrPermission, base.ErrFenced, base.ErrPosition, laterRefusal} {
		t.next(deed{Refuse: base.ErrOverloaded}, deed{Refuse: s})
		t.want(t.add(low, string(s.Reason)), fmt.Sprintf("error %s not_applied", s.Reason))
	}
	t.next(deed{Refuse: base.ErrSessionForgot})
	t.want(t.add(low, "forgotten"), "error session_forgotten_number unknown")
	t.want(t.add(low, "a"), "ok")
	t.wantApplied("a")
}

// byValue scripts the writes that carry some values. The others get the last deed.
func (t *trial) byValue(deeds map[string]deed, others deed) {
	t.SetScript(func(_ int, q *pb.WriteRequest) deed {
		for value, d := range deeds {
			if carries(q, value) {
				return d
			}
		}
		return others
	})
}

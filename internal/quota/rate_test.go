package quota

import (
	"errors"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/raftfsm"
)

// job sends its request again and again, and obeys the delays.
type job struct {
	req     *raftfsm.Request
	returns time.Time
	applied int
}

func (k *kit) step(j *job) {
	for !j.returns.After(k.now) {
		err := k.write(j.req)
		if err == nil {
			j.applied++
			continue
		}
		e, _ := errors.AsType[*base.Error](err)
		if !base.Throttled(err) || e.RetryAfter < minDelay || e.RetryAfter > maxDelay {
			k.t.Fatalf("the refusal is %v after %v", err, e.RetryAfter)
		}
		j.returns = k.now.Add(e.RetryAfter)
	}
}

func (k *kit) run(d time.Duration, jobs ...*job) {
	for end := k.now.Add(d); k.now.Before(end); k.now = k.now.Add(5 * time.Millisecond) {
		for _, j := range jobs {
			k.step(j)
		}
	}
}

func TestBusySendersShareTheRate(t *testing.T) {
	for name, q := range map[string]meta.Quota{
		"mutations": {Keyspace: "a", MutationsPerSecond: 200},
		"bytes":     {Keyspace: "a", BytesPerSecond: 2000},
		"both":      {Keyspace: "a", MutationsPerSecond: 500, BytesPerSecond: 2000},
	} {
		for _, senders := range []int{1, 30} {
			k := newKit(t, q)
			var jobs []*job
			for i := range senders {
				jobs = append(jobs, &job{req: put(base.SessionID(i+1), 10, stateA)})
			}
			k.run(10*time.Second, jobs...)
			total := 0
			for i, j := range jobs {
				if total += j.applied; j.applied < 1000/senders {
					t.Errorf("%s: sender %d of %d wrote only %d", name, i, senders, j.applied)
				}
			}
			if want := 11 * 200; total < want-20 || total > want+2*senders { // with the second that was saved up
				t.Errorf("%s: %d senders wrote %d, want about %d", name, senders, total, want)
			}
		}
	}
}

// QU2. The small writes ignore their delays and go first, so there is always debt.
func TestLargeWritePassesBesideSmallOnesAndIsPaidFor(t *testing.T) {
	for _, session := range []base.SessionID{0, 2} {
		k := newKit(t, meta.Quota{Keyspace: "a", BytesPerSecond: 1000})
		small, large := &job{req: put(1, 10, stateA)}, &job{req: put(session, 5000, stateA)}
		start := k.now
		for ; large.applied == 0 && k.now.Sub(start) < time.Second; k.now = k.now.Add(time.Millisecond) {
			small.returns = k.now
			k.step(small)
			k.step(large)
		}
		before := small.applied
		k.run(4*time.Second, small)
		if large.applied != 1 || small.applied > before+1 {
			t.Errorf("session %d: %d large writes, and %d small ones during the debt", session, large.applied, small.applied-before)
		}
		if k.run(2*time.Second, small); small.applied < before+50 {
			t.Errorf("session %d: %d small writes after the debt", session, small.applied-before)
		}
	}
}

func TestTurnsDoNotRaiseTheRateOfAFlood(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", MutationsPerSecond: 20})
	waiting, applied := map[base.SessionID]bool{}, 0
	for step := range base.SessionID(100) { // 200 new senders a second, who return until they pass
		for i := range base.SessionID(10) {
			waiting[1+10*step+i] = true
		}
		for session := range waiting {
			if k.write(put(session, 1, stateA)) == nil {
				delete(waiting, session)
				applied++
			}
		}
		k.now = k.now.Add(minDelay)
	}
	if applied < 115 || applied > 125 {
		t.Errorf("%d writes in 5 s, want about 120", applied)
	}
	if k.ticks(11); len(k.accounts["a"].waiters) != 0 {
		t.Errorf("%d senders that gave up are remembered", len(k.accounts["a"].waiters))
	}
}

func TestSuccessorsOfARefusedWriteAreFree(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", MutationsPerSecond: 10})
	send := func(number, previous uint64) error {
		req := put(1, 1, stateA)
		req.Seq, req.Prev = number, previous
		return k.write(req)
	}
	refused := uint64(1)
	for send(refused, refused-1) == nil {
		refused++
	}
	k.now = k.now.Add(500 * time.Millisecond) // there is allowance again
	for n := refused + 1; n < refused+100; n++ {
		if err := send(n, n-1); !base.Throttled(err) {
			t.Fatalf("write %d behind the refused %d: %v", n, refused, err)
		}
	}
	// The caller has withdrawn the refused write, so the next one names no predecessor.
	k.must(send(refused+1, 0))
	for n := refused + 2; n < refused+5; n++ {
		k.must(send(n, n-1))
	}
}

// QU1.
func TestOnlyWritesThatTookTheirPlaceAreCharged(t *testing.T) {
	failed := func(cause error, recorded base.GroupID) raftfsm.Result {
		return raftfsm.Result{Err: &base.Error{Cause: cause}, Token: raftfsm.Token{Group: recorded}}
	}
	for name, c := range map[string]struct {
		result           raftfsm.Result
		follows, charged bool
	}{
		"applied":      {charged: true},
		"unknown":      {result: failed(base.ErrOutcomeUnknown, 0), charged: true},
		"precondition": {result: failed(base.ErrPrecondition, 1), charged: true},
		"replayed":     {result: raftfsm.Result{Replayed: true}},
		"order":        {result: failed(base.ErrSessionOrder, 1)},
		"too large":    {result: failed(base.ErrTooLarge, 0)},
		"follower":     {follows: true},
	} {
		k := newKit(t, meta.Quota{Keyspace: "a", BytesPerSecond: 10})
		k.follows = c.follows
		k.must(k.submit(put(1, 100, stateA), c.result))
		k.follows = false
		if err := k.write(put(2, 1, stateA)); base.Throttled(err) != c.charged {
			t.Errorf("%s: the next write: %v", name, err)
		}
	}
}

func TestWriteToSeveralKeyspacesIsChargedToAllOrNone(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", BytesPerSecond: 10}, meta.Quota{Keyspace: "b", BytesPerSecond: 100})
	k.must(k.write(put(1, 30, stateA, stateB, stateFree, stateA)))
	if err := k.write(put(1, 500, stateB, stateA)); !base.Throttled(err) {
		t.Fatal(err)
	}
	k.must(k.write(put(2, 1, stateB)))
	watermark := put(0, 0, stateA)
	watermark.Mutations[0].Op = state.OpWatermark
	k.must(k.write(watermark))
	if a, b := k.accounts["a"].used, k.accounts["b"].used; a != (amount{2, 60}) || b != (amount{2, 31}) {
		t.Errorf("a has used %v and b %v", a, b)
	}
	k.set(meta.Quota{Keyspace: "a", BytesPerSecond: 11}) // a new rate forgets the debt
	k.must(k.write(put(3, 1, stateA)))
}

func TestNonKeyedWritesShareTheRateOfTheirKeyspace(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", MutationsPerSecond: 2})
	write := func(name string, applied bool) error {
		settle, err := k.AdmitNonKeyed(k.view(), &nonkeyed.Write{State: nonkeyed.Declaration{Name: name}, Entries: make([]nonkeyed.Entry, 3)})
		if err == nil {
			settle(applied)
		}
		return err
	}
	k.must(errors.Join(write("a.rules", false), write("a.sub.rules", true), write("a.rules", true), write("ab", true)))
	if keyed, named := k.write(put(1, 1, stateA)), write("a", true); !base.Throttled(keyed) || !base.Throttled(named) {
		t.Errorf("%v; %v", keyed, named)
	}
}

func TestWritesWithoutAQuotaAllocateNothing(t *testing.T) {
	for _, k := range []*kit{newKit(t), newKit(t, meta.Quota{Keyspace: "a", MutationsPerSecond: 1})} {
		req := put(1, 10, stateFree, stateB)
		if n := testing.AllocsPerRun(100, func() { k.must(k.write(req)) }); n != 0 {
			t.Errorf("%v allocations", n)
		}
	}
}

package keel

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

func TestCapDoesNotHideAnAttemptThatWasApplied(t *testing.T) {
	for want, first := range map[Outcome]deed{OutcomeUnknown: {apply: true, cut: true}, OutcomeNotApplied: {refuse: base.ErrOverloaded}} {
		f := newFake(t, 1)
		v := f.value(f.client())
		var attempts atomic.Int32
		f.setScript(func(int, *keelstatepb.WriteRequest) deed {
			if attempts.Add(1) == 1 {
				return first
			}
			return deed{refuse: base.ErrQuota}
		})
		_, err := v.Set(testContext(t), "a", "x")
		if e, _ := errors.AsType[*Error](err); !errors.Is(err, ErrQuota) || e.Outcome != want {
			t.Errorf("%v, want outcome %s", err, want)
		}
		f.setScript(once(normal))
		if _, err := v.Set(testContext(t), "a", "y"); err != nil {
			t.Errorf("the next write: %v", err)
		}
	}
}

func TestThrottledLaneKeepsItsOrderAndResendsLittle(t *testing.T) {
	const writes, allowance = 400, 10
	f := newFake(t, 1)
	c := f.client(WithBackoff(1, 1))
	v, ctx := f.value(c), testContext(t)
	var left, refused atomic.Int64 // it is refilled when the refused write returns
	var started atomic.Bool
	var counted atomic.Int64
	f.setScript(func(_ int, q *keelstatepb.WriteRequest) deed {
		if started.Load() {
			counted.Add(1)
			if int64(q.GetSequence()) == refused.Load() || q.GetSequence() == 1 {
				left.Store(allowance)
				refused.Store(0)
			}
		}
		if left.Add(-1) >= 0 {
			return normal
		}
		refused.CompareAndSwap(0, int64(q.GetSequence()))
		return deed{refuse: &base.Error{Cause: base.ErrOverloaded, Field: base.FieldQuota, Ordinal: -1}}
	})
	var want []string
	var pending []*Pending
	for i := range writes {
		want = append(want, fmt.Sprint(i))
		pending = append(pending, c.Batch().Add(v.SetOp("a", want[i])).Start(ctx))
	}
	started.Store(true)
	for _, p := range pending {
		if _, err := p.Wait(ctx); err != nil {
			t.Fatal(err)
		}
	}
	wantApplied(t, f, want...)
	if n := counted.Load(); n > 4*writes { // sending the whole window each time takes 20 times as many
		t.Errorf("%d attempts for %d writes", n, writes)
	}
}

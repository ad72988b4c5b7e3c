package keel

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

func TestThrottledLaneKeepsItsOrderAndResendsLittle(t *testing.T) {
	const writes, allowance = 400, 10
	f := newFake(t, 1)
	c := f.client(WithBackoff(1, 1))
	v, ctx := f.value(c), testContext(t)
	var left, refused atomic.Int64 // it is refilled when the refused write returns
	var started atomic.Bool
	var counted atomic.Int64
	f.SetScript(func(_ int, q *keelstatepb.WriteRequest) deed {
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
		return deed{Refuse: &base.Error{Cause: base.ErrOverloaded, Field: base.FieldQuota, Ordinal: -1}}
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

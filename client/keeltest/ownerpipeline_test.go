package keeltest_test

import (
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

// In a pipeline another goroutine may wait for the batches. The one that makes them then starts the
// next batch after a refusal that it has not heard of.
func TestNoBatchPassesAStartedOneWhoseConditionFailed(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx, o := t.Context(), c.acquire(0, 1)
	timers := ok(keel.DeclareEventTimers(ctx, c.space, "ends"))(t)
	gone := timers.ConsumeOp(keel.Timer{Key: int64(0), Time: second(1)})

	first := o.Batch().Record("p", 0, c.count.AddOp(0, 1)).Add(gone).Start(ctx)
	refused(t, errOf(first.Wait(ctx)), keel.ErrPrecondition)
	refused(t, errOf(o.Batch().Record("p", countedKeys, c.count.AddOp(0, 1)).Commit(ctx)), keel.ErrPosition)

	noError(t, o.Reload(ctx))
	c.read(o, "p", 2*countedKeys)
	c.wantEach(2)
}

package consume_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/internal/state/owner"
)

func (k *kit) wantStop(cause error, texts ...string) {
	k.t.Helper()
	err := k.fail(0)
	for _, text := range texts {
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), text) {
			k.t.Errorf("got %v, want %v with %q", err, cause, text)
		}
	}
}

func TestProblemStopsTheWorkerUntilItIsAccepted(t *testing.T) {
	for cause, c := range map[error]struct {
		spoil func(*kit)
		reset string
		count int
	}{
		errNoKey:             {func(k *kit) { k.records[0][2].key = "" }, "3", 3},
		consume.ErrRemoved:   {func(k *kit) { k.start = 3 }, "3", 3},
		consume.ErrRecreated: {func(k *kit) { k.id = "second" }, "0", 6},
	} {
		t.Run(cause.Error(), func(t *testing.T) {
			k := newKit(t, 1, cluster.Options{})
			count := k.counting()
			k.produce(0, event{"a", 1}, event{"a", 2})
			w := k.run(0)
			k.awaitEnd()
			w.stop()
			k.produce(0, event{"a", 3}, event{"a", 4})
			c.spoil(k)
			for range 2 {
				k.wantStop(cause, "topic t, partition 0, offset 2", "keelctl job reset k job t-0 --offset "+c.reset)
			}
			problems := 0
			k.options.OnProblem = func(context.Context, *consume.Problem) error { problems++; return nil }
			w = k.run(0)
			k.awaitEnd()
			w.stop()
			k.want("problems and count", []any{problems, must(count.Load(t.Context(), "a")).Value}, []int{1, c.count})
		})
	}
}

func nested(depth int, f func()) {
	if depth > 0 {
		nested(depth-1, f)
	} else {
		f()
	}
}

func TestFailedFunctionStoresAllBeforeItAndNothingOfItsRecord(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	count, counting := k.counting(), k.onRecord
	timers := must(keel.DeclareEventTimers(t.Context(), k.space, "timers"))
	large := must(keel.DeclareValue(t.Context(), k.space, "large", keel.Bytes))
	k.produce(0, event{"a", 0}, event{"b", 1}, event{"a", 2}, event{"a", 3})
	for text, c := range map[string]struct {
		cause error
		do    func(context.Context) // it ignores errors
	}{
		"panic: EOF":      {consume.ErrFunction, func(context.Context) { panic(io.EOF) }},
		"only under":      {keel.ErrInvalid, func(ctx context.Context) { _, _ = count.Set(ctx, "b", 9) }},
		"cannot be a":     {keel.ErrInvalid, func(ctx context.Context) { _, _, _ = count.Get(ctx, 1.5) }},
		"never fire":      {keel.ErrInvalid, func(ctx context.Context) { _, _ = timers.Set(ctx, "a", time.Now()) }},
		"another context": {keel.ErrInvalid, func(context.Context) { _, _ = count.Set(t.Context(), "a", 9) }},
		"pass on": {keel.ErrInvalid, func(context.Context) {
			nested(200, func() { _, _ = count.Load(t.Context(), "a") })
		}},
		"cluster refuse": {keel.ErrTooLarge, func(ctx context.Context) {
			_, _ = large.Set(ctx, "a", make([]byte, 5<<20))
		}},
		"condition": {keel.ErrInvalid, func(ctx context.Context) {
			_, _, _ = count.CompareAndSet(ctx, "a", 9, count.IfPresent("a"))
		}},
	} {
		k.onRecord = func(ctx context.Context, e event) error {
			if must(0, counting(ctx, e)); e.n == 2 {
				c.do(ctx)
			}
			return nil
		}
		k.wantStop(c.cause, "partition 0, offset 2", text)
		k.want(text, []any{k.offsets(), must(count.Load(t.Context(), "a")).Value}, "[[2] 1]")
	}
	k.options.Topic = "other"
	if err := k.fail(0); err == nil || !strings.Contains(err.Error(), "use another group") {
		t.Errorf("with another topic: %v", err)
	}
}

func TestNoResetIsSuggestedThatWouldRepeatRecords(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	k.produce(0, event{"a", 0}, event{"a", 1}, event{"a", 2})
	k.start = 1
	all := must(k.client.Share(t.Context(), 0, 1))
	must(0, k.options.Job.ReplaceSpans(t.Context(), "t-0",
		keel.Span{Partition: keel.Partition{KeyGroups: keel.KeyGroups{Hi: 1}, Offset: 3}},
		keel.Span{Partition: keel.Partition{KeyGroups: keel.KeyGroups{Lo: 1, Hi: all.Hi}}}))
	if err := k.fail(0); !errors.Is(err, consume.ErrRemoved) || strings.Contains(err.Error(), "job reset") {
		t.Errorf("got %v", err)
	}
}

func TestTruncationStopsTheWorkerAlsoAfterThePartitionHasRegrown(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	count := k.counting()
	k.options.OnProblem = func(context.Context, *consume.Problem) error { return nil }
	many := slices.Repeat([]event{{"a", 0}}, 300)
	k.produce(0, many...)
	w := k.run(0)
	k.awaitEnd()
	w.stop()
	k.records[0], k.elected = k.records[0][:2], 2
	k.wantStop(consume.ErrTruncated, "offset 300", "[0, 2)", "job reset")
	k.produce(0, many...)
	for _, k.elected = range []int64{2, 200, 299} {
		k.wantStop(consume.ErrTruncated, "offset 300", fmt.Sprint("from offset ", k.elected, " on"))
	}
	k.elected = 300 // a clean election
	for range 2 {
		k.produce(0, event{"a", 5})
		w = k.run(0)
		k.awaitEnd()
		w.stop()
	}
	k.want("count", must(count.Load(t.Context(), "a")).Value, 304)
}

func TestFunctionIsNotBlamedForReadsThatAnotherWriterCameBetween(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	debit := must(keel.DeclareValue(t.Context(), k.space, "debit", keel.Int64))
	credit := must(keel.DeclareValue(t.Context(), k.space, "credit", keel.Int64))
	book := sync.OnceFunc(func() {
		must(k.client.Batch().Add(debit.SetOp("a", 5), credit.SetOp("a", 5)).Commit(t.Context()))
	})
	k.onRecord = func(ctx context.Context, e event) error {
		var other sync.WaitGroup
		before := must(debit.Load(ctx, e.key)).Value
		other.Go(book)
		if other.Wait(); must(credit.Load(ctx, e.key)).Value != before {
			return errors.New("the books do not balance")
		}
		return nil
	}
	k.produce(0, event{"a", 0}, event{})
	k.wantStop(errNoKey, "offset 1")
}

func TestLostPositionStopsTheWorkerUntilItIsAccepted(t *testing.T) {
	k, ctx := newKit(t, 1, cluster.Options{}), t.Context()
	count := k.counting()
	k.produce(0, event{"a", 0})
	_, store := intercept.Of(k.options.Job)
	must(0, k.client.Ready(ctx))
	left := intercept.SpanMutation(k.options.Job.Declaration().ID, 0, &owner.Span{Partition: "t-0", Hi: 1, Stamp: 1})
	must(0, store.Write(ctx, store.Shards()[0], &pb.WriteRequest{Mutations: []*pb.Mutation{left}})(ctx))
	for range 2 {
		k.wantStop(consume.ErrLost, "partition 0", "restore a checkpoint")
	}
	k.options.OnProblem = func(context.Context, *consume.Problem) error { return nil }
	k.run(0)
	k.awaitEnd()
	k.want("count", must(count.Load(ctx, "a")).Value, 1)
}

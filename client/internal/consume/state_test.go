package consume_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// randomCalls returns a function that uses all kinds of state as its event says, and returns what it has read.
func randomCalls(ctx context.Context, space *keel.Keyspace) func(context.Context, event) string {
	values := must(keel.DeclareValue(ctx, space, "value", keel.Int64))
	lists := must(keel.DeclareList(ctx, space, "list", keel.Int64))
	maps := must(keel.DeclareMap(ctx, space, "map", keel.Int64, keel.Int64))
	sums := must(keel.DeclareReducing(ctx, space, "sum", "sum", keel.Int64))
	means := must(keel.DeclareAggregating(ctx, space, "mean", "mean", keel.Int64, keel.Float64))
	folds := must(keel.DeclareReducingFunc(ctx, space, "fold", keel.Int64, func(a, b int64) int64 { return 3*a + b }))
	return func(ctx context.Context, e event) string {
		var log strings.Builder
		saw, random := func(what ...any) { fmt.Fprintln(&log, what...) }, rand.New(rand.NewPCG(uint64(e.n), 0))
		for range 6 {
			i, n, key := random.IntN(2), random.Int64N(4), e.key
			in, other := []string{"", "w"}[i], keel.NamespaceOf([]byte([]string{"w", ""}[i]))
			value, list, m, sum := values.In(in), lists.In(in), maps.In(in), sums.In(in)
			calls := []func(){
				func() { must(value.Set(ctx, key, n)) },
				func() { must(value.Clear(ctx, key)) },
				func() { saw(value.Get(ctx, key)) },
				func() { saw(value.IsEmpty(ctx, key)) },
				func() { must(list.AddAll(ctx, key, n, e.n)) },
				func() { must(list.KeepLast(ctx, key, 3)) },
				func() { must(list.MergeNamespaces(ctx, key, other)) },
				func() { saw(list.Get(ctx, key)) },
				func() { saw(list.Last(ctx, key, 2)) },
				func() { must(m.Put(ctx, key, n, e.n)) },
				func() { must(m.PutNull(ctx, key, n)) },
				func() { must(m.Remove(ctx, key, n)) },
				func() { must(m.Range(key).After(n).Remove(ctx)) },
				func() { it := must(m.Get(ctx, key, n)); saw(it.Found, it.Null, it.Value) },
				func() { saw(m.Contains(ctx, key, n)) },
				func() {
					for entry, err := range m.Entries(ctx, key) {
						saw(entry.Key, entry.Value, entry.Null, err)
						must(m.Put(ctx, key, (entry.Key+1)%4, n))
					}
				},
				func() { must(sum.Add(ctx, key, n-2)) },
				func() { must(sum.MergeNamespaces(ctx, key, other)) },
				func() { saw(sum.Get(ctx, key)) },
				func() { must(means.Add(ctx, key, n)); saw(means.Get(ctx, key)) },
				func() { must(folds.Add(ctx, key, n)); saw(folds.Get(ctx, key)) },
			}
			calls[random.IntN(len(calls))]()
		}
		return log.String()
	}
}

func TestFunctionReadsWhatItWouldOutsideAConsumer(t *testing.T) {
	for name, ttl := range map[string]*keel.TTL{"plain": nil, "events": {Duration: time.Hour, EventTime: true},
		"refreshed": {Duration: time.Hour, RefreshOnRead: true, ReturnExpired: true}} {
		t.Run(name, func(t *testing.T) {
			const keys = 12
			k, ctx := newKit(t, 1, cluster.Options{Engine: map[string]string{"plain": "rocks"}[name]}), t.Context()
			space := k.space
			if ttl != nil {
				space = space.WithTTL(*ttl)
			}
			inside, outside := randomCalls(ctx, space), randomCalls(ctx, k.client.Keyspace("o", keel.String.Type()))
			seen, calls := must(keel.DeclareList(ctx, k.space, "seen", keel.String)), 0
			k.onRecord = func(ctx context.Context, e event) error {
				calls++
				_, err := seen.Add(ctx, e.key, inside(ctx, e))
				return err
			}
			for n := range int64(30 * keys) {
				k.produce(0, event{fmt.Sprint(n % keys), n})
			}
			w := k.run(0)
			k.awaitEnd()
			w.stop()
			k.want("calls without a conflict", calls, 30*keys)
			var each sync.WaitGroup
			for key := range keys {
				each.Go(func() {
					got := must(seen.Get(ctx, fmt.Sprint(key)))
					for i := range 30 {
						e := k.records[0][key+i*keys]
						k.want(fmt.Sprint(e), got[i], outside(ctx, e))
					}
				})
			}
			each.Wait()
		})
	}
}

func TestListOfSeveralPagesHasTheFunctionsOwnElements(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	list, lengths := must(keel.DeclareList(t.Context(), k.space, "list", keel.Int64)), []int{}
	must(list.AddAll(t.Context(), "a", make([]int64, 1500)...))
	k.onRecord = func(ctx context.Context, e event) error {
		must(list.AddAll(ctx, e.key, make([]int64, 700)...))
		lengths = append(lengths, len(must(list.Get(ctx, e.key))))
		return nil
	}
	k.produce(0, event{"a", 1}, event{"a", 2})
	w := k.run(0)
	k.awaitEnd()
	w.stop()
	k.want("lengths", lengths, []int{2200, 2900})
}

func TestReadsOfAPollAreFetchedTogether(t *testing.T) {
	k, reader := newKit(t, 1, cluster.Options{}), sdkmetric.NewManualReader()
	sum := must(keel.DeclareReducing(t.Context(), k.space, "sum", "sum", keel.Int64))
	count, counting := k.counting(), k.onRecord
	k.onRecord = func(ctx context.Context, e event) error {
		must(sum.Add(ctx, e.key, 1))
		must(sum.Load(ctx, e.key))
		return counting(ctx, e)
	}
	for n := range int64(500) {
		k.produce(0, event{fmt.Sprint(n), n}, event{"busy", n})
	}
	k.produce(0, event{}) // stops the worker
	_, o := k.newWorker(0)
	measured := k.Client(keel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))))
	o.Job = must(keel.OpenJob(t.Context(), measured.Keyspace("k", keel.String.Type()), "job"))
	_ = consume.Run(t.Context(), o)
	var all metricdata.ResourceMetrics
	var calls int64
	must(0, reader.Collect(t.Context(), &all))
	for _, m := range all.ScopeMetrics[0].Metrics {
		if m.Name == "keelstate.client.calls" {
			for _, point := range m.Data.(metricdata.Sum[int64]).DataPoints {
				calls += point.Value
			}
		}
	}
	if k.want("count", must(count.Load(t.Context(), "busy")).Value, 500); calls == 0 || calls > 200 {
		t.Errorf("2,000 reads and 2,000 writes took %d calls", calls)
	}
}

func TestBatchThatOutgrowsARequestIsDivided(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	list := must(keel.DeclareList(t.Context(), k.space, "list", keel.Int64))
	k.onRecord = func(ctx context.Context, e event) error {
		for range 1100 {
			must(list.Add(ctx, e.key, e.n))
		}
		return nil
	}
	for n := range int64(10) {
		k.produce(0, event{"a", n})
	}
	k.run(0)
	k.awaitEnd()
	k.want("elements", len(must(list.Get(t.Context(), "a"))), 11_000)
}

func TestUserFunctionDoesNotAddToAnExpiredAccumulator(t *testing.T) {
	k, ctx := newKit(t, 1, cluster.Options{}), t.Context()
	space := k.space.WithTTL(keel.TTL{Duration: time.Minute, EventTime: true, ReturnExpired: true})
	sum := must(keel.DeclareReducingFunc(ctx, space, "sum", keel.Int64, func(a, b int64) int64 { return a + b }))
	must(sum.Add(ctx, "a", 5))
	must(0, space.AdvanceWatermark(ctx, time.Unix(100, 0)))
	k.onRecord = func(ctx context.Context, e event) error { _, err := sum.Add(ctx, e.key, e.n); return err }
	k.produce(0, event{"a", 100}, event{"a", 110})
	k.run(0)
	k.awaitEnd()
	k.want("sum", must(sum.Load(ctx, "a")).Value, 210)
}

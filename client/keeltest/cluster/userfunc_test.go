package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/base"
)

func funcSpace(k *keel.Client) *keel.Keyspace { return k.Keyspace("clicks", keel.String.Type()) }

// bracketing declares a state whose result shows every call of its function.
func bracketing(ctx context.Context, t *testing.T, space *keel.Keyspace) *keel.ReducingFunc[string] {
	t.Helper()
	return must[*keel.ReducingFunc[string]](t)(keel.DeclareReducingFunc(ctx, space, "brackets", keel.String,
		func(a, b string) string { return "(" + a + " " + b + ")" }))
}

func reducedTo(ctx context.Context, t *testing.T, r *keel.ReducingFunc[string], want string) {
	t.Helper()
	if got, found, err := r.Get(ctx, "k"); err != nil || got != want || found != (want != "") {
		t.Errorf("got %q, %v, %v; want %q", got, found, err, want)
	}
}

func windows(names string) (out []keel.Namespace) {
	for _, name := range strings.Fields(names) {
		out = append(out, keel.NamespaceOf([]byte(name)))
	}
	return out
}

func TestUserFunctionAppliesOnceUnderContentionAndLeaderKills(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"mem", "rocks"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := New(t, Options{Shards: 2, Engine: engine}), testContext(t, 5*time.Minute)
			type collector = *keel.AggregatingFunc[int, []int, []int]
			var handles [4]collector
			for i := range handles {
				handles[i] = must[collector](t)(keel.DeclareAggregatingFunc(ctx, funcSpace(c.Client()), "all", keel.JSON[[]int](), keel.Aggregator[int, []int, []int]{
					Add:    func(acc []int, n int) []int { return append(acc, n) },
					Merge:  func(a, b []int) []int { return append(a, b...) },
					Result: func(acc []int) []int { return slices.Sorted(slices.Values(acc)) },
				}))
			}
			var next atomic.Int64
			var stop atomic.Bool
			var wg sync.WaitGroup
			finish := func() { stop.Store(true); wg.Wait() }
			defer finish()
			for w := range 8 {
				wg.Go(func() {
					for h := handles[w%len(handles)]; !stop.Load(); {
						n := int(next.Add(1))
						_, err := h.In(fmt.Sprint(n%2)).Add(ctx, "k", n)
						if err == nil && n%5 == 0 {
							_, err = h.In("0").MergeNamespaces(ctx, "k", windows("1")...)
						}
						if err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			shard := base.GroupID(must[keel.Item[[]int]](t)(handles[0].Load(ctx, "k")).Token.Shard)
			for range 3 {
				goal := next.Load() + 40
				c.Nodes().Eventually("the writers make progress", func() error {
					if n := next.Load(); n < goal {
						return fmt.Errorf("%d of %d adds", n, goal)
					}
					return nil
				})
				c.Restart(c.Nodes().Leader(shard))
			}
			finish()
			must[keel.Token](t)(handles[0].MergeNamespaces(ctx, "k", windows("0 1")...))
			got := must[keel.Item[[]int]](t)(handles[0].Load(ctx, "k")).Value
			if all, distinct := len(got), len(slices.Compact(got)); all != distinct || int64(all) != next.Load() {
				t.Errorf("%d adds left %d elements, %d of them distinct", next.Load(), all, distinct)
			}
		})
	}
}

// lossyStream loses one answer for each function in losses, and calls it.
type lossyStream struct {
	grpc.ClientStream
	losses chan func()
}

func (s lossyStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	select {
	case lost := <-s.losses:
		lost()
		return status.Error(codes.Unavailable, "the answer was lost")
	default:
		return nil
	}
}

func TestUserFunctionIsNotRepeatedAfterALostAnswer(t *testing.T) {
	t.Parallel()
	ctx, losses := testContext(t, 3*time.Minute), make(chan func(), 1)
	k := New(t, Options{Nodes: 1}).Client(keel.WithDialOptions(grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, cc, method, o...)
			if err == nil && strings.Contains(method, "Write") {
				s = lossyStream{s, losses}
			}
			return s, err
		})))
	r := bracketing(ctx, t, funcSpace(k))
	must[keel.Token](t)(r.Add(ctx, "k", "a"))
	losses <- func() {}
	must[keel.Token](t)(r.Add(ctx, "k", "b"))
	if len(losses) > 0 {
		t.Fatal("no answer was lost")
	}
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	returned := make(chan struct{})
	losses <- func() { cancel(); <-returned }
	_, err := r.Add(short, "k", "c")
	close(returned)
	if e, ok := errors.AsType[*keel.Error](err); !ok || e.Outcome != keel.OutcomeUnknown {
		t.Errorf("got %v, want an unknown outcome", err)
	}
	must[keel.Token](t)(r.Add(ctx, "k", "d"))
	reducedTo(ctx, t, r, "(((a b) c) d)")
}

func TestUserFunctionMergesInOrder(t *testing.T) {
	t.Parallel()
	ctx := testContext(t, 3*time.Minute)
	r := bracketing(ctx, t, funcSpace(New(t, Options{Nodes: 1}).Client()))
	for _, name := range []string{"a", "b", "c"} {
		must[keel.Token](t)(r.In(name).Add(ctx, "k", name))
	}
	must[keel.Token](t)(r.AddAll(ctx, "k", "x", "y"))
	if _, err := r.In("a").MergeNamespaces(ctx, "k", windows("b a")...); !errors.Is(err, keel.ErrInvalid) {
		t.Errorf("target among the sources: %v", err)
	}
	merged := must[keel.Token](t)(r.MergeNamespaces(ctx, "k", windows("b absent a b c")...))
	reducedTo(ctx, t, r, "(((b a) c) (x y))")
	reducedTo(ctx, t, r.In("b"), "")
	if again := must[keel.Token](t)(r.MergeNamespaces(ctx, "k", windows("a b c")...)); again.Sequence != merged.Sequence {
		t.Error("a merge of absent sources wrote something")
	}
}

func TestUserFunctionWithTTL(t *testing.T) {
	t.Parallel()
	for engine, returnExpired := range map[string]bool{"mem": true, "rocks": false} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			k, ctx := New(t, Options{Nodes: 1, Engine: engine}).Client(), testContext(t, 3*time.Minute)
			r := bracketing(ctx, t, funcSpace(k).WithTTL(keel.TTL{Duration: 10 * time.Second, EventTime: true,
				ReturnExpired: returnExpired, NoReadCleanup: true, NoCompactionCleanup: true}))
			add := func(window, element string, seconds int64) {
				must[keel.Token](t)(r.In(window).Add(keel.WithEventTime(ctx, time.Unix(seconds, 0)), "k", element))
			}
			add("a", "a", 20)
			add("b", "b", 50)
			add("b", "late", 0)
			add("c", "expired", 0)
			add("all", "expired", 0)
			advanceTo(ctx, t, k, 10)
			must[keel.Token](t)(r.In("all").MergeNamespaces(ctx, "k", windows("a b c")...))
			advanceTo(ctx, t, k, 59)
			add("all", "d", 0)
			reducedTo(ctx, t, r.In("all"), "((a (b late)) d)")
			advanceTo(ctx, t, k, 60)
			add("all", "new", 60)
			reducedTo(ctx, t, r.In("all"), "new")
		})
	}
}

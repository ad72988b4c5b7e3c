package cluster

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/base"
)

type ruleUpdate = keel.BroadcastUpdate[string, int64]

func rulesOf(k *keel.Client) *keel.Broadcast[string, int64] {
	return keel.NewBroadcast(k, "rules", keel.String, keel.Int64)
}

func rulesText(ctx context.Context, t *testing.T, k *keel.Client) (text string) {
	t.Helper()
	entries, _, err := rulesOf(k).Entries(ctx, keel.Linearizable())
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		text += fmt.Sprintf("%s=%d;", e.Key, e.Value)
	}
	return text
}

func pullWatch(ctx context.Context, t *testing.T, k *keel.Client, after keel.Revision) func() (ruleUpdate, error) {
	next, stop := iter.Pull2(rulesOf(k).Watch(ctx, after))
	t.Cleanup(stop)
	return func() (ruleUpdate, error) { u, err, _ := next(); return u, err }
}

// n1 is the first endpoint, and is cut off with an old value.
func TestBroadcastReadsNeedNoQuorumAndNeverGoBack(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{}), testContext(t, 3*time.Minute)
	k, revision, item := c.Client(keel.WithAttemptTimeout(2*time.Second)), must[keel.Revision](t), must[keel.BroadcastItem[int64]](t)
	old := revision(rulesOf(k).Put(ctx, "limit", 1))
	if _, err := c.Nodes().Node(0).Topology(ctx, base.Revision(old.Number)); err != nil {
		t.Fatal(err)
	}
	mirror := must[*keel.Mirror[string, int64]](t)(rulesOf(c.Client()).Mirror(ctx))
	c.Nodes().Net.Isolate("n1", "n2", "n3")
	written := revision(rulesOf(k).Put(ctx, "limit", 2))
	stranger := rulesOf(c.Client(keel.WithAttemptTimeout(time.Minute))).ReadOnly()
	if got := item(stranger.Get(ctx, "limit")); got.Value != 1 || got.Revision.Number >= written.Number {
		t.Errorf("the cut-off node answers %+v", got)
	}
	if err := mirror.WaitForRevision(ctx, written); err != nil {
		t.Fatal(err)
	}
	for i, got := range []keel.BroadcastItem[int64]{item(rulesOf(k).Get(ctx, "limit")), item(mirror.Get("limit")),
		item(stranger.Get(ctx, "limit", keel.AtLeast(written))), item(stranger.Get(ctx, "limit"))} {
		if got.Value != 2 {
			t.Errorf("read %d went back to %+v", i, got)
		}
	}
	mirror.Close()
	if _, err := mirror.Get("limit"); !errors.Is(err, keel.ErrClosed) {
		t.Errorf("a closed mirror: %v", err)
	}
	c.Nodes().Net.HealAll()
}

// Every second answer is lost, and each node crashes in turn.
func TestNonKeyedWritesAndWatchesAreExactlyOnceThroughCrashes(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{}), testContext(t, 3*time.Minute)
	var answers atomic.Int64
	k := c.Client(keel.WithDialOptions(grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if err == nil && method == keelstatepb.NonKeyed_Write_FullMethodName && answers.Add(1)%2 == 1 {
				return status.Error(codes.Unavailable, "the answer was lost")
			}
			return err
		})))
	list := must[*keel.OperatorList[int64]](t)(keel.DeclareOperatorList(ctx, k, "log", keel.Split, 1, keel.Int64))
	next := pullWatch(ctx, t, c.Client(), keel.Revision{})
	if u, err := next(); err != nil || !u.Full || len(u.Entries) != 0 {
		t.Fatalf("the first update: %+v, %v", u, err)
	}
	var want []int64
	for node := range 3 {
		c.Stop(node)
		var written []keel.Revision
		for range 5 {
			n := int64(len(want))
			want = append(want, n)
			must[keel.Revision](t)(list.Add(ctx, 0, n))
			written = append(written, must[keel.Revision](t)(rulesOf(k).PutAll(ctx, keel.Entry[string, int64]{Key: "a", Value: n}, keel.Entry[string, int64]{Key: "b", Null: true})))
		}
		for _, r := range written {
			if u, err := next(); err != nil || u.Revision != r || u.Full || len(u.Entries) != 2 || !u.Entries[1].Null {
				t.Fatalf("the watch shows %+v, %v; want the write of %v", u, err, r)
			}
		}
		c.Start(node)
	}
	if got, err := list.Get(ctx, 0); err != nil || !slices.Equal(got, want) {
		t.Fatalf("the list is %v, %v", got, err)
	}
}

func TestWatchGetsAFullCopyWhenTheHistoryIsCompacted(t *testing.T) {
	t.Parallel()
	k, ctx := New(t, Options{Nodes: 1}).Client(), testContext(t, 3*time.Minute)
	first := must[keel.Revision](t)(rulesOf(k).Put(ctx, "first", 1))
	entries := make([]keel.Entry[string, int64], 10_000)
	for i := range entries {
		entries[i].Key = fmt.Sprint(i)
	}
	for range 7 { // the history keeps 65,536 changes
		must[keel.Revision](t)(rulesOf(k).PutAll(ctx, entries...))
	}
	if u, err := pullWatch(ctx, t, k, first)(); err != nil || !u.Full || !errors.Is(u.Cause, keel.ErrCompacted) || len(u.Entries) != 10_001 {
		t.Fatalf("full %v, cause %v, %d entries, %v", u.Full, u.Cause, len(u.Entries), err)
	}
	if _, err := pullWatch(ctx, t, k, keel.Revision{Number: 1 << 40})(); !errors.Is(err, keel.ErrInvalid) {
		t.Errorf("a revision of the future: %v", err)
	}
}

func TestNonKeyedStateSurvivesRollbackAndRestore(t *testing.T) {
	t.Parallel()
	for engine, savepoint := range map[string]bool{"mem": true, "rocks": false} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := New(t, Options{Nodes: 1, Engine: engine}), testContext(t, 3*time.Minute)
			k, revision := c.Client(), must[keel.Revision](t)
			offsets := func(k *keel.Client, parallelism int) *keel.OperatorList[string] {
				return must[*keel.OperatorList[string]](t)(keel.DeclareOperatorList(ctx, k, "offsets", keel.Union, parallelism, keel.String))
			}
			asSaved := func(k *keel.Client) {
				t.Helper()
				elements := must[[]string](t)(offsets(k, 3).Get(ctx, 2))
				if got := rulesText(ctx, t, k) + strings.Join(elements, ","); got != "a=1;x," {
					t.Fatalf("the state is %q", got)
				}
			}
			empty := taken(ctx, t, k, false)
			revision(rulesOf(k).Put(ctx, "a", 1))
			revision(offsets(k, 2).Add(ctx, 1, "x", ""))
			saved := taken(ctx, t, k, savepoint)
			revision(offsets(k, 2).Clear(ctx, 1))
			later := revision(rulesOf(k).Replace(ctx, keel.Entry[string, int64]{Key: "b", Value: 2}))
			next := pullWatch(ctx, t, c.Client(), keel.Revision{})
			must[ruleUpdate](t)(next())

			rollBack(t, ctx, k, saved.GetNumber())
			if u, err := next(); err != nil || !u.Full || !errors.Is(u.Cause, keel.ErrIncarnation) || u.Entries[0].Key != "a" || u.Revision.Number <= later.Number {
				t.Fatalf("the watch shows %+v, %v", u, err)
			}
			_, watchErr := pullWatch(ctx, t, k, later)()
			if _, err := k.WaitForRevision(ctx, later); !errors.Is(err, keel.ErrIncarnation) || !errors.Is(watchErr, keel.ErrIncarnation) {
				t.Errorf("a revision from before the rollback: %v, and %v", err, watchErr)
			}
			asSaved(c.Client())
			rollBack(t, ctx, k, empty.GetNumber())
			if states, err := k.NonKeyedStates(ctx, ""); err != nil || len(states) != 0 {
				t.Fatalf("the empty checkpoint has %v, %v", states, err)
			}
			rollBack(t, ctx, k, saved.GetNumber())
			c.Restart(0)
			asSaved(c.Client())

			other := New(t, Options{Shards: 2, Engine: engine, Beside: c, Restore: saved.GetUri()}).Client()
			asSaved(other)
			if _, err := other.WaitForRevision(ctx, later); !errors.Is(err, keel.ErrConflict) {
				t.Errorf("a revision of another cluster: %v", err)
			}
		})
	}
}

// NS3: a client counts in broadcast state and then in keyed state. A checkpoint may
// fall between the two, but never holds a later write without an earlier one.
func TestCheckpointCutsBroadcastAndKeyedStateCausally(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1}), testContext(t, 3*time.Minute)
	counter := func(k *keel.Client) *keel.Value[int64] {
		return must[*keel.Value[int64]](t)(keel.DeclareValue(ctx, k.Keyspace("k", keel.String.Type()), "n", keel.Int64))
	}
	k := c.Client()
	keyed, done := counter(k), make(chan error)
	var stop atomic.Bool
	go func() {
		var err error
		for n := int64(1); err == nil && !stop.Load(); n++ {
			if _, err = rulesOf(k).Put(ctx, "n", n); err == nil {
				_, err = keyed.Set(ctx, "n", n)
			}
		}
		done <- err
	}()
	admin := c.Client()
	numbers := []uint64{checkpoint(t, ctx, admin), checkpoint(t, ctx, admin), checkpoint(t, ctx, admin)}
	stop.Store(true)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for _, number := range numbers {
		rollBack(t, ctx, admin, number)
		k := c.Client()
		first, second := must[keel.BroadcastItem[int64]](t)(rulesOf(k).Get(ctx, "n")), must[keel.Item[int64]](t)(counter(k).Load(ctx, "n"))
		if lead := first.Value - second.Value; lead != 0 && lead != 1 {
			t.Errorf("checkpoint %d has %d in broadcast state and %d in keyed state", number, first.Value, second.Value)
		}
	}
}

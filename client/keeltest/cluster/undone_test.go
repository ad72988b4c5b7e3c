package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/base"
)

// writer has one of each kind of state in a keyspace of its own.
type writer struct {
	client  *keel.Client
	space   *keel.Keyspace
	count   *keel.Reducing[int64]
	product *keel.ReducingFunc[int64]
	join    *keel.Join[string, string]
	rules   *keel.Broadcast[string, int64]
}

func newWriter(ctx context.Context, t *testing.T, k *keel.Client, name string) *writer {
	w := &writer{client: k, rules: keel.NewBroadcast(k, name, keel.String, keel.Int64)}
	w.space = k.Keyspace(name, keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour, EventTime: true})
	w.count = must[*keel.Reducing[int64]](t)(keel.DeclareReducing(ctx, w.space, "count", "sum", keel.Int64))
	w.product = must[*keel.ReducingFunc[int64]](t)(keel.DeclareReducingFunc(ctx, w.space, "product", keel.Int64, func(a, b int64) int64 { return a * b }))
	w.join = must[*keel.Join[string, string]](t)(keel.DeclareJoin(ctx, w.space, "join", keel.InnerJoin, keel.String, keel.String))
	return w
}

func (w *writer) batch() *keel.Batch {
	b := w.client.Batch()
	for i := range 8 {
		b.Add(w.count.AddOp(fmt.Sprint(i), 1))
	}
	return b
}

func (w *writer) empty(ctx context.Context) error {
	for it, err := range w.count.Scan(ctx, keel.ScanOptions{}) {
		return errors.Join(err, fmt.Errorf("the state holds %+v", it))
	}
	product, found, err := w.product.Get(ctx, "k")
	rule, ruleErr := w.rules.Get(ctx, "k", keel.Linearizable())
	if found || rule.Found {
		return fmt.Errorf("the product is %d and the rule %+v", product, rule)
	}
	return errors.Join(err, ruleErr)
}

func errOf[T any](_ T, err error) error { return err }

func writesOfEveryKind(ctx context.Context) map[string]func(*writer) error {
	return map[string]func(*writer) error{
		"keyed":       func(w *writer) error { return errOf(w.count.Add(ctx, "k", 1)) },
		"batch":       func(w *writer) error { return errOf(w.batch().Commit(ctx)) },
		"sessionless": func(w *writer) error { return errOf(w.batch().WithoutSession().Commit(ctx)) },
		"function":    func(w *writer) error { return errOf(w.product.Add(ctx, "k", 2)) },
		"watermark":   func(w *writer) error { return w.space.AdvanceWatermark(ctx, time.Unix(1, 0)) },
		"broadcast":   func(w *writer) error { return errOf(w.rules.Put(ctx, "k", 1)) },
		"list": func(w *writer) error {
			return errOf(keel.DeclareOperatorList(ctx, w.client, "offsets", keel.Split, 1, keel.Int64))
		},
		"join": func(w *writer) error {
			j := w.join.Joiner(keel.JoinOptions{}, func(keel.JoinRow[string, string]) error { return nil })
			return errors.Join(j.Add(ctx, w.join.Left("k", "a")), j.Flush(ctx))
		},
	}
}

func wantRolledBack(t *testing.T, what string, err error) {
	t.Helper()
	if e, ok := errors.AsType[*keel.Error](err); !ok || !errors.Is(err, keel.ErrIncarnation) || e.Outcome != keel.OutcomeNotApplied || e.Retryable {
		t.Errorf("%s: got %v, want rolled_back", what, err)
	}
}

func TestIdleClientsAreToldOfARollbackOnce(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1, Shards: 2}), testContext(t, 3*time.Minute)
	admin, writes := c.Client(), writesOfEveryKind(ctx)
	writers := map[string]*writer{}
	for name := range writes {
		writers[name] = newWriter(ctx, t, c.Client(), name)
	}
	reader, unused, pipelining := newWriter(ctx, t, c.Client(), "reader"), newWriter(ctx, t, c.Client(), "unused"), newWriter(ctx, t, c.Client(), "pipelining")
	number := checkpoint(t, ctx, admin)
	each := func(check func(what string, w *writer, err error)) {
		for name, write := range writes {
			check(name, writers[name], write(writers[name]))
		}
	}
	succeeds := func(what string, _ *writer, err error) {
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	for range 2 {
		each(succeeds)
		succeeds("reading", nil, errors.Join(errOf(reader.count.Load(ctx, "k")), writes["batch"](pipelining)))
		rollBack(t, ctx, admin, number)
		each(func(what string, w *writer, err error) {
			wantRolledBack(t, what, err)
			succeeds(what, w, w.empty(ctx))
		})
		wantRolledBack(t, "a client that has only read", writes["keyed"](reader))

		// A write that begins before the caller has the error is refused too.
		first, second := pipelining.batch().Start(ctx), pipelining.batch().Start(ctx)
		wantRolledBack(t, "the first of a pipeline", errOf(first.Wait(ctx)))
		wantRolledBack(t, "the second of a pipeline", errOf(second.Wait(ctx)))
		succeeds("pipelining", nil, pipelining.empty(ctx))
	}
	each(succeeds)
	succeeds("a client that has only declared", nil, writes["keyed"](unused))
	succeeds("its own rollback", nil, errors.Join(unused.client.RollBack(ctx, number), writes["keyed"](unused), writes["broadcast"](unused)))
}

func TestAnExpiredSessionIsNoRollback(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1}), testContext(t, time.Minute)
	w := newWriter(ctx, t, c.Client(), "w")
	p := must[*keel.Participant](t)(w.client.Participate(ctx, "p"))
	must[keel.Token](t)(w.count.Add(ctx, "k", 1))
	if err := c.Nodes().Node(0).CloseSession(ctx, base.SessionID(p.Session())); err != nil {
		t.Fatal(err)
	}
	if _, err := w.rules.Put(ctx, "k", 1); !errors.Is(err, keel.ErrSessionEnded) || errors.Is(err, keel.ErrIncarnation) {
		t.Errorf("got %v", err)
	}
	must[keel.Token](t)(w.count.Add(ctx, "k", 1))
}

// The rollback comes after the records were joined, and before all their rows are delivered.
func TestAJoinerReportsRowsThatARollbackTook(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1}), testContext(t, time.Minute)
	w, admin := newWriter(ctx, t, c.Client(), "w"), c.Client()
	number := checkpoint(t, ctx, admin)
	j := w.join.Joiner(keel.JoinOptions{MaxDelay: time.Hour}, func(row keel.JoinRow[string, string]) error { return fmt.Errorf("got %+v", row) })
	for _, key := range []string{"a", "b"} {
		if err := errors.Join(j.Add(ctx, w.join.Left(key, "l")), j.Add(ctx, w.join.Right(key, "r")), w.space.AdvanceWatermark(ctx, time.Unix(1, 0))); err != nil {
			t.Fatal(err)
		}
	}
	rollBack(t, ctx, admin, number)
	wantRolledBack(t, "flushing", j.Flush(ctx))
	if err := errors.Join(j.Flush(ctx), errOf(w.count.Add(ctx, "k", 1))); err != nil {
		t.Error(err)
	}
}

func TestAnOperatorListHandleFollowsItsDistributionThroughARollback(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1}), testContext(t, time.Minute)
	k := c.Client()
	declare := func(parallelism int) *keel.OperatorList[int64] {
		return must[*keel.OperatorList[int64]](t)(keel.DeclareOperatorList(ctx, k, "offsets", keel.Split, parallelism, keel.Int64))
	}
	first := declare(2)
	number := checkpoint(t, ctx, k)
	declare(3)
	undone := declare(2)
	if err := k.RollBack(ctx, number); err != nil {
		t.Fatal(err)
	}
	c.Restart(0)
	must[keel.Revision](t)(first.Update(ctx, 0, 1))
	declare(3)
	declare(2)
	if _, err := undone.Update(ctx, 0, 2); !errors.Is(err, keel.ErrConflict) {
		t.Errorf("a handle of an undone distribution: %v", err)
	}
}

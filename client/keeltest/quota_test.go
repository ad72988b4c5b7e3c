package keeltest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("waiting until " + what)
		}
	}
}

func TestThrottledWritesApplyOnceAcrossAFailover(t *testing.T) {
	t.Parallel()
	const writers, writes = 3, 400
	c, ctx := cluster.New(t, cluster.Options{Shards: 2}), t.Context()
	admin := c.Client()
	noError(t, errOf(admin.SetQuota(ctx, "job", keel.QuotaChange{MutationsPerSecond: new(uint64(300))})))
	declare := func(client *keel.Client) *keel.Reducing[int64] {
		sum, err := keel.DeclareReducing(ctx, client.Keyspace("job", keel.String.Type()), "sum", "sum", keel.Int64)
		noError(t, err)
		return sum
	}
	var pending []*keel.Pending
	for range writers {
		client := c.Client(keel.WithCallTimeout(time.Minute))
		sum := declare(client)
		for i := range writes {
			pending = append(pending, client.Batch().Add(sum.AddOp(fmt.Sprint(i%4), 1)).Start(ctx))
		}
	}
	c.Restart(c.Nodes().Leader(1))
	for _, p := range pending {
		noError(t, errOf(p.Wait(ctx)))
	}
	for key := range 4 {
		if got, _, err := declare(admin).Get(ctx, fmt.Sprint(key)); err != nil || got != writers*writes/4 {
			t.Errorf("key %d: %d, %v", key, got, err)
		}
	}
}

// At one byte a second, the first write leaves a debt that outlasts the test.
func TestRoutedAndNonKeyedWritesAreChargedOnceAtTheLeader(t *testing.T) {
	t.Parallel()
	c, ctx := cluster.New(t, cluster.Options{}), t.Context()
	client, large := c.Client(), make([]byte, 10_000)
	v, err := keel.DeclareValue(ctx, client.Keyspace("keyed", keel.String.Type()), "v", keel.Bytes)
	noError(t, err)
	for _, keyspace := range []string{"keyed", "named"} {
		noError(t, errOf(client.SetQuota(ctx, keyspace, keel.QuotaChange{BytesPerSecond: new(uint64(1))})))
	}
	var conns []*grpc.ClientConn
	for _, endpoint := range c.Endpoints() {
		conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
		noError(t, err)
		defer func() { noError(t, conn.Close()) }()
		noError(t, errOf(keelstatepb.NewQuotasClient(conn).ListQuotas(ctx, &keelstatepb.ListQuotasRequest{}))) // the node has the quotas
		conns = append(conns, conn)
	}
	for name, write := range map[string]func(*grpc.ClientConn) error{
		"keyed": func(conn *grpc.ClientConn) error {
			return errOf(keelstatepb.NewStateClient(conn).Write(ctx, &keelstatepb.WriteRequest{Route: true, Mutations: []*keelstatepb.Mutation{
				{State: v.Declaration().ID, Op: keelstatepb.MutationOp_MUTATION_OP_VALUE_PUT, Key: []byte("k"), Value: large}}}))
		},
		"named": func(conn *grpc.ClientConn) error {
			return errOf(keelstatepb.NewNonKeyedClient(conn).Write(ctx, &keelstatepb.NonKeyedWriteRequest{Op: keelstatepb.NonKeyedOp_NON_KEYED_OP_ADD,
				State:   &keelstatepb.NonKeyedState{Name: "named.rules", Kind: "broadcast", KeyType: "bytes", ValueType: "bytes"},
				Entries: []*keelstatepb.BroadcastEntry{{Key: []byte("k"), Value: large}}}))
		},
	} {
		waitUntil(t, "one write passes, and then no node takes another", func() bool { // a new leader starts without debt
			for _, conn := range conns {
				d := apierr.DetailOf(write(conn))
				if d.GetField() != base.FieldQuota {
					return false
				}
				if d.GetReason() != "overloaded" || d.GetRetryAfterMs() != 1000 || !strings.Contains(d.GetHint(), `"`+name+`"`) {
					t.Fatalf("%s: %v", name, d)
				}
			}
			return true
		})
	}
	noError(t, errOf(keel.NewBroadcast(client, "other.rules", keel.String, keel.Bytes).Put(ctx, "k", large)))
}

func TestThrottledWriteEndsWithItsContextOrTheLimit(t *testing.T) {
	t.Parallel()
	client, ctx := keeltest.New(t, keeltest.Options{}).Client(), t.Context()
	v, err := keel.DeclareValue(ctx, client.Keyspace("job", keel.String.Type()), "v", keel.Bytes)
	noError(t, err, errOf(client.SetQuota(ctx, "job", keel.QuotaChange{BytesPerSecond: new(uint64(1))})), errOf(v.Set(ctx, "large", make([]byte, 10_000))))
	waitUntil(t, "a deadline falls into a pause", func() bool {
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		_, err := v.Set(short, "withdrawn", nil)
		e, failed := errors.AsType[*keel.Error](err)
		if !failed {
			t.Fatal("the write passed")
		}
		return e.Outcome == keel.OutcomeNotApplied && strings.Contains(e.Error(), "keelctl quota set")
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if _, err := v.Set(ctx, "waits", []byte("x")); err != nil {
			t.Error(err)
		}
	})
	noError(t, errOf(client.SetQuota(ctx, "job", keel.QuotaChange{BytesPerSecond: new(uint64)})))
}

type blob struct{ Text string }

// fillCap writes ten times the cap, and waits for the refusal.
func fillCap(t *testing.T, client *keel.Client, k *keel.Keyspace) (v *keel.Value[blob], keys []string) {
	t.Helper()
	const limit = 20_000
	v, err := keel.DeclareValue(t.Context(), k, "v", keel.Struct[blob]())
	noError(t, err)
	b := client.Batch()
	for i := range 200 {
		var text strings.Builder
		for text.Len() < limit/20 {
			text.WriteString(rand.Text()) // it must not compress away
		}
		keys = append(keys, fmt.Sprint(i))
		b.Add(v.SetOp(keys[i], blob{text.String()}))
	}
	noError(t, errOf(b.Commit(t.Context())), errOf(client.SetQuota(t.Context(), "job", keel.QuotaChange{StoredBytes: new(uint64(limit))})))
	waitUntil(t, "the cap holds", func() bool { _, err = v.Set(t.Context(), "probe", blob{}); return errors.Is(err, keel.ErrQuota) })
	for _, text := range []string{`"job"`, "20000", "remove data", "keelctl quota set"} {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%v lacks %q", err, text)
		}
	}
	return v, keys
}

func TestCapAdmitsRemovalsAndLiftsByItself(t *testing.T) {
	t.Parallel()
	for engine, nodes := range map[string]int{"mem": 3, "rocks": 1} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			client, ctx := cluster.New(t, cluster.Options{Nodes: nodes, Shards: 2, Engine: engine}).Client(), t.Context()
			v, keys := fillCap(t, client, client.Keyspace("job", keel.String.Type()))
			waitUntil(t, "the use of all shards is listed", func() bool {
				list, err := client.Quotas(ctx, "")
				return err == nil && len(list) == 1 && list[0].Use.StoredBytes > 120_000
			})
			other, err := keel.DeclareValue(ctx, client.Keyspace("other", keel.String.Type()), "v", keel.String)
			noError(t, err, errOf(other.Set(ctx, "k", "v")))
			removal := client.Batch()
			for _, key := range keys {
				removal.Add(v.ClearOp(key))
			}
			refused := client.Batch().Add(v.SetOp(keys[0], blob{})).Start(ctx)
			noError(t, errOf(removal.Commit(ctx))) // it does not wait behind the refused write
			if _, err := refused.Wait(ctx); err != nil && !errors.Is(err, keel.ErrQuota) {
				t.Error(err)
			}
			waitUntil(t, "the cap lifts", func() bool { return errOf(v.Set(ctx, "probe", blob{})) == nil })
		})
	}
}

func TestCapLiftsWhenValuesExpire(t *testing.T) {
	t.Parallel()
	s := keeltest.New(t, keeltest.Options{})
	client := s.Client()
	v, _ := fillCap(t, client, client.Keyspace("job", keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour}))
	s.Advance(2 * time.Hour)
	waitUntil(t, "the cap lifts", func() bool { return errOf(v.Set(t.Context(), "probe", blob{})) == nil })
}

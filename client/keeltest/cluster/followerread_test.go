package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestReplicaReadsShowEveryWriteAcrossASplit(t *testing.T) {
	r := newRescaling(t, cluster.Options{})
	r.stopLoad()
	expiring, err := keel.DeclareValue(t.Context(), r.client.Keyspace("rescale", keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour}), "expiring", keel.Int64)
	r.must(err)
	for i := range int64(20) {
		key := fmt.Sprint("f", i)
		_, err := expiring.Set(t.Context(), key, i)
		r.must(err)
		written, err := r.list.Add(t.Context(), key, i)
		r.must(err)
		token, err := keel.ParseToken(written.String())
		r.must(err)
		if i%8 == 7 {
			r.split(1)
		}
		ctx := []context.Context{keel.ReadFromAnyReplica(t.Context()), keel.ReadAtLeast(t.Context(), token)}[i%2]
		got, err := r.list.Get(ctx, key)
		_, found, ttlErr := expiring.Get(ctx, key)
		if len(got) != 1 || !found {
			t.Fatalf("key %s: %v, %t: %v", key, got, found, errors.Join(err, ttlErr))
		}
	}
	if _, err := r.list.Get(keel.ReadAtLeast(t.Context(), keel.Token{Shard: 1, Incarnation: 7}), "f0"); !errors.Is(err, keel.ErrPrecondition) {
		t.Errorf("a token of another incarnation: %v", err)
	}
}

func TestIsolatedReplicaAnswersOnlyWithinItsBound(t *testing.T) {
	r := newRescaling(t, cluster.Options{})
	r.stopLoad()
	read := func(c node.Consistency) (*node.ReadReply, error) {
		c.AnyReplica = true
		q := state.Query{State: engine.FamilyID(r.sum.Declaration().ID), Kind: state.QueryGet, Key: []byte("k0")}
		return r.Nodes().Node(2).Read(t.Context(), &node.ReadRequest{Route: node.Route{Group: 1, Epoch: 1, Consistency: c}, Queries: []state.Query{q}})
	}
	var seen raftfsm.Token
	r.Nodes().Eventually("the replica answers", func() error {
		reply, err := read(node.Consistency{})
		if err == nil {
			seen = reply.Token
		}
		return err
	})
	r.Nodes().Net.Isolate("n3", "n1", "n2")
	r.must(r.round())
	newer, foreign := seen, seen
	newer.Sequence++
	foreign.Group++
	for c, answers := range map[node.Consistency]bool{
		{}: false, {MaxStaleness: time.Hour}: true, {MaxStaleness: time.Microsecond}: false,
		{AtLeast: seen}: true, {AtLeast: newer}: false, {AtLeast: foreign}: false,
	} {
		if _, err := read(c); (err == nil) != answers || err != nil && !base.SentinelOf(err).Retryable {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// Concurrent reads share messages, and so one read at the node.
func TestReadsThatShareAMessageGetTheirOwnAnswers(t *testing.T) {
	k := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2}).Client()
	v, err := keel.DeclareValue(t.Context(), k.Keyspace("shared", keel.Int64.Type()), "v", keel.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	size := func(key int64) int { return int(key) + int(key%50/49)*3<<20 } // together too large for one answer
	const keys = 100
	for key := range int64(keys) {
		if _, err := v.Set(t.Context(), key, make([]byte, size(key))); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	for i := range int64(keys + 12) {
		key := min(i, keys-1)
		wg.Go(func() {
			if got, _, err := v.Get(t.Context(), key); err != nil || len(got) != size(key) {
				t.Errorf("key %d: %d bytes, %v", key, len(got), err)
			}
		})
	}
	wg.Wait()
}

// B04: one writer raises eight counters in turn. Each read must show every write that an
// earlier read of any client has implied.
func TestCase_B04_ReplicaReadsNeverContradictEachOther(t *testing.T) {
	const counters, writes = 8, 160
	c := cluster.New(t, cluster.Options{Shards: 4})
	open := func() *keel.Reducing[int64] {
		sum, err := keel.DeclareReducing(t.Context(), c.Client().Keyspace("b04", keel.Int64.Type()), "sum", "sum", keel.Int64)
		if err != nil {
			t.Fatal(err)
		}
		return sum
	}
	var implied atomic.Int64 // the number of writes known to have happened
	var readers sync.WaitGroup
	defer readers.Wait()
	writer := open()
	for range 4 {
		sum := open()
		readers.Go(func() {
			for key := int64(0); implied.Load() < writes && !t.Failed(); key = (key + counters - 1) % counters {
				least := (implied.Load() + counters - 1 - key) / counters
				n, _, err := sum.Get(keel.ReadFromAnyReplica(t.Context()), key)
				if err != nil || n < least {
					t.Errorf("counter %d is %d, and was seen to be at least %d: %v", key, n, least, err)
				}
				if known, shown := implied.Load(), (n-1)*counters+key+1; shown > known {
					implied.CompareAndSwap(known, shown)
				}
			}
		})
	}
	for i := range writes {
		if _, err := writer.Add(t.Context(), i%counters, 1); err != nil {
			t.Fatal(err)
		}
	}
}

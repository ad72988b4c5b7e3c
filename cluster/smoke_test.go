package cluster_test

import (
	"context"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestClusterFoundsWritesAndReads(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t, testcluster.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), testcluster.Wait)
	defer cancel()
	str, err := keygroup.ParseType("string")
	if err != nil {
		t.Fatal(err)
	}
	d, created, rev, err := c.Node(1).Declare(ctx, state.Declaration{Keyspace: "ks", Name: "v", Kind: state.KindValue, KeyType: str, ValueType: str})
	if err != nil || !created {
		t.Fatalf("declare: %v, created %v", err, created)
	}
	route := cluster.Route{Group: 1, Epoch: 1, MetadataRevision: rev}
	// atLeader repeats a call as a client would, because a busy machine can cost the shard its leader.
	atLeader := func(what string, call func(*cluster.Node) error) {
		c.Eventually(what, func() error {
			err := call(c.Node(c.Leader(1)))
			if err != nil && !base.SentinelOf(err).Retryable && base.OutcomeOf(err) != base.OutcomeUnknown {
				t.Fatalf("%s: %v", what, err)
			}
			return err
		})
	}
	atLeader("the write", func(leader *cluster.Node) error {
		done := make(chan raftfsm.Result, 1)
		put := state.Mutation{State: d.ID, Op: state.OpValuePut, Key: []byte("k"), Value: []byte("hello")}
		leader.Submit(ctx, route, &raftfsm.Request{Mutations: []raftfsm.Mutation{{Mutation: put}}},
			func(r raftfsm.Result) { done <- r })
		res := <-done
		return res.Failure()
	})
	var reply *cluster.ReadReply
	atLeader("the read", func(leader *cluster.Node) (err error) {
		get := state.Query{State: d.ID, Kind: state.QueryGet, Key: []byte("k")}
		if reply, err = leader.Read(ctx, &cluster.ReadRequest{Route: route, Queries: []state.Query{get}}); err != nil {
			return err
		}
		return reply.Errs[0]
	})
	if string(reply.Answers[0].Value) != "hello" {
		t.Fatalf("read %q", reply.Answers[0].Value)
	}
}

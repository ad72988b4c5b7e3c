package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

func TestAFollowerReadsAStateOnceItsTTLIsRemoved(t *testing.T) {
	r := newRescaling(t, cluster.Options{})
	r.stopLoad()
	keyspace := r.client.Keyspace("rescale", keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour})
	v, err := keel.DeclareValue(t.Context(), keyspace, "expiring", keel.Int64)
	r.must(err)
	_, err = v.Set(t.Context(), "k", 7)
	r.must(err)
	atFollower := func() error {
		leader := r.Nodes().Leader(1)
		q := state.Query{State: engine.FamilyID(v.Declaration().ID), Kind: state.QueryGet, Key: []byte("k")}
		route := node.Route{Group: 1, Epoch: 1, Consistency: node.Consistency{AnyReplica: true}}
		reply, err := r.Nodes().Node((leader+1)%3).Read(t.Context(),
			&node.ReadRequest{Route: route, Queries: []state.Query{q}})
		if err == nil && (!reply.Answers[0].Found || r.Nodes().Leader(1) != leader) {
			return fmt.Errorf("the answer is %+v, or the leader has changed", reply.Answers[0])
		}
		return err
	}
	r.Nodes().Eventually("a follower refuses while there is a TTL", func() error {
		if err := atFollower(); !errors.Is(err, base.ErrNotLeader) {
			return errors.Join(errors.New("it has not refused"), err)
		}
		return nil
	})
	d := v.Declaration()
	d.ID, d.TTL, d.RemoveTTL = 0, nil, true
	_, _, err = r.client.Declare(t.Context(), d)
	r.must(err)
	r.Nodes().Eventually("a follower answers", atFollower)
}

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// Reads and writes of a members kit over any shard map.

// spreadKeys is enough to give every shard of a test some keys.
const spreadKeys = 24

func spreadKey(i int) string { return fmt.Sprint("key-", i) }

func (m *members) topology() (top *cluster.Topology) {
	m.t.Helper()
	m.Eventually("the topology is known", func() (err error) {
		top, err = m.Node(m.via).Topology(m.ctx(), 0)
		return err
	})
	return top
}

func (m *members) groupOfKey(top *cluster.Topology, key string) keygroup.Group {
	hash, err := keygroup.HashCode(keygroup.String, []byte(key))
	m.noError(err)
	return keygroup.GroupOf(hash, top.KeyGroups)
}

func (m *members) shardOfKey(top *cluster.Topology, key string) cluster.ShardInfo {
	for _, s := range top.Shards {
		if s.Range.Contains(m.groupOfKey(top, key)) {
			return s
		}
	}
	m.t.Fatalf("no shard has %s: %+v", key, top.Shards)
	return cluster.ShardInfo{}
}

// atLeaderOf repeats an idempotent call until the leader of the key's shard accepts it.
func (m *members) atLeaderOf(key string, call func(context.Context, *cluster.Node, cluster.Route) error) {
	m.t.Helper()
	m.Eventually("the shard of "+key+" serves", func() error {
		top := m.topology()
		s := m.shardOfKey(top, key)
		ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Second)
		defer cancel()
		err := fmt.Errorf("nobody leads %s", s.ID)
		for _, i := range m.Running() {
			if err != nil && m.Node(i).Leads(s.ID) {
				err = call(ctx, m.Node(i), cluster.Route{Group: s.ID, Epoch: s.Epoch, Incarnation: top.Incarnation, MetadataRevision: top.Revision})
			}
		}
		return err
	})
}

// putAll gives every key the value n.
func (m *members) putAll(n uint64) {
	m.t.Helper()
	for i := range spreadKeys {
		m.putKey(spreadKey(i), n)
	}
}

func (m *members) putKey(key string, n uint64) (version uint64) {
	m.t.Helper()
	m.atLeaderOf(key, func(ctx context.Context, leader *cluster.Node, route cluster.Route) error {
		done := make(chan raftfsm.Result, 1)
		put := m.put(key, strconv.FormatUint(n, 10))
		leader.Submit(ctx, route, &raftfsm.Request{Mutations: []raftfsm.Mutation{{Mutation: put}}}, func(r raftfsm.Result) { done <- r })
		res := <-done
		version = res.First
		return res.Failure()
	})
	return version
}

// valueOf is 0 for a key without a value.
func (m *members) valueOf(key string) (n uint64) {
	m.t.Helper()
	m.atLeaderOf(key, func(ctx context.Context, leader *cluster.Node, route cluster.Route) error {
		reply, err := leader.Read(ctx, &cluster.ReadRequest{Route: route, Queries: []state.Query{{State: m.values, Kind: state.QueryGet, Key: []byte(key)}}})
		if err != nil {
			return err
		}
		n, _ = strconv.ParseUint(string(reply.Answers[0].Value), 10, 64) // 0 if it is absent
		return reply.Errs[0]
	})
	return n
}

func (m *members) wantAll(want uint64) {
	m.t.Helper()
	for i := range spreadKeys {
		if got := m.valueOf(spreadKey(i)); got != want {
			m.t.Fatalf("%s is %d, not %d", spreadKey(i), got, want)
		}
	}
}

// reshape runs an operation and returns as soon as it is done.
func (m *members) reshape(req cluster.RescaleRequest) {
	m.t.Helper()
	m.awaitPhase(m.begin(req), meta.PhaseDone, "")
}

func (m *members) awaitPhase(id uint64, phase, detail string) {
	m.t.Helper()
	m.Eventually(fmt.Sprintf("operation %d is in the phase %s", id, phase), func() error {
		all, err := m.Node(m.via).Operations(m.ctx())
		for _, op := range all {
			if op.ID == fmt.Sprint(id) && op.Phase == phase && strings.Contains(op.Error, detail) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%+v", all))
	})
}

func splitOf(shard base.GroupID) cluster.RescaleRequest {
	return cluster.RescaleRequest{Kind: meta.OperationSplit, Shard: shard}
}

func mergeOf(left, right base.GroupID) cluster.RescaleRequest {
	return cluster.RescaleRequest{Kind: meta.OperationMerge, Shard: left, Other: right}
}

func (m *members) restartAll() {
	m.t.Helper()
	running := m.Running()
	for _, i := range running {
		m.Stop(i)
	}
	for _, i := range running {
		m.Start(i)
	}
}

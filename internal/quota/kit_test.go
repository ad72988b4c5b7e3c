package quota

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// The states of the keyspaces "a", "b" and "free".
const (
	stateA engine.FamilyID = iota + 1
	stateB
	stateFree
)

// kit is a node with one shard and a manual clock. It is its own Host and Replica.
type kit struct {
	*Manager
	t      testing.TB
	store  *broadcast.Store
	mirror *meta.Mirror
	now    time.Time

	follows, silent bool
	// size is that of keyspace "a", which a compaction brings down to live.
	size     size
	live     uint64
	shrinks  int
	shrinker *shrinker
}

func newKit(t testing.TB, quotas ...meta.Quota) *kit {
	k := &kit{t: t, store: broadcast.New(broadcast.Options{}), now: time.Unix(1e9, 0)}
	k.mirror = meta.NewMirror(k.store)
	k.Manager = New(k, Options{Now: func() time.Time { return k.now }, Adds: func(r *raftfsm.Request) bool { return r.Mutations[0].Op != state.OpClear }})
	k.shrinker = &shrinker{m: k.Manager}
	spec := meta.FoundingSpec{Nodes: []meta.FoundingNode{{ID: "n1", RaftAddr: "n1:1"}}, Engine: "mem"}
	txn, _, err := meta.FoundTxn(k.view(), meta.Founding{Spec: spec, Self: "n1", Cluster: "c", FormatVersion: meta.Version4})
	k.apply(txn, err)
	k.apply(broadcast.Txn{Then: []broadcast.Op{
		broadcast.Put("meta/shard/0000000000000001", []byte(`{"v":1,"kind":"shard","data":{"id":1}}`))}}, nil)
	for _, keyspace := range []string{"a", "b", "free"} {
		txn, _, _, err := meta.DeclareTxn(k.view(), meta.Declaration{Keyspace: keyspace, Name: "v", Kind: "value", KeyType: "string"}, nil)
		k.apply(txn, err)
	}
	for _, q := range quotas {
		k.set(q)
	}
	return k
}

func (k *kit) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kit) view() *meta.View {
	v, err := k.View()
	k.must(err)
	return v
}

func (k *kit) apply(txn broadcast.Txn, err error) {
	k.t.Helper()
	k.must(err)
	cmd, err := broadcast.EncodeTxn(txn)
	k.must(err)
	res, err := k.store.Apply(k.store.Snapshot().AppliedIndex()+1, cmd)
	k.must(err)
	k.must(res.Err())
}

func (k *kit) set(q meta.Quota) { k.apply(meta.SetQuotaTxn(k.view(), q)) }

func (k *kit) View() (*meta.View, error)          { return k.mirror.View() }
func (k *kit) System() (System, error)            { return nil, base.ErrNotFounded }
func (k *kit) Leads(base.GroupID) bool            { return !k.follows }
func (k *kit) Replicas() map[base.GroupID]Replica { return map[base.GroupID]Replica{1: k} }

func (k *kit) Call(ctx context.Context, node base.NodeID, request []byte) ([]byte, error) {
	if k.silent {
		return nil, base.ErrUnavailable
	}
	return k.Serve(ctx, node, request)
}

func (k *kit) StateBytes(states []*meta.Declaration) (stored, buffered map[string]uint64, err error) {
	if len(states) > 0 && isFeed(states[0]) {
		return map[string]uint64{"a": k.size.Feeds}, nil, nil
	}
	if len(states) > 0 && IsBookkeeping(states[0]) {
		return map[string]uint64{"a": k.size.Bookkeeping}, nil, nil
	}
	return map[string]uint64{"a": k.size.Stored}, map[string]uint64{"a": k.size.Buffered}, nil
}

func (k *kit) Shrink(context.Context, []*meta.Declaration) error {
	k.size = size{Stored: k.live}
	k.shrinks++
	return nil
}

// ticks does the work of Run for some seconds.
func (k *kit) ticks(n int) {
	for range n {
		k.now = k.now.Add(time.Second)
		k.measure(context.Background(), k.view())
		k.shrinker.run(context.Background(), k.view())
	}
}

// put has one mutation of so many bytes for each state.
func put(session base.SessionID, bytes int, states ...engine.FamilyID) *raftfsm.Request {
	req := &raftfsm.Request{Session: session, Seq: 1}
	for _, id := range states {
		req.Mutations = append(req.Mutations, raftfsm.Mutation{Mutation: state.Mutation{State: id, Op: state.OpValuePut, Key: []byte(strings.Repeat("k", bytes))}})
	}
	return req
}

// submit lets the shard answer an admitted write with result.
func (k *kit) submit(req *raftfsm.Request, result raftfsm.Result) error {
	done, err := k.Admit(1, req, func(raftfsm.Result) {})
	if err == nil {
		done(result)
	}
	return err
}

func (k *kit) write(req *raftfsm.Request) error { return k.submit(req, raftfsm.Result{}) }

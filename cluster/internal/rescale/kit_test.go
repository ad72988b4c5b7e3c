package rescale

import (
	"fmt"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// kit is a cluster's metadata with a model of what the shards' logs have committed.
type kit struct {
	t      *testing.T
	store  *broadcast.Store
	mirror *meta.Mirror
	index  uint64
	down   map[base.NodeID]bool
	load   map[base.GroupID]ShardFacts
	voters map[base.GroupID][]base.ReplicaID
	// ended says how each merge attempt ended, exports on how many nodes it is stored.
	ended   map[uint64]Verb
	exports map[uint64]int
}

func nodeID(i int) base.NodeID { return base.NodeID(fmt.Sprint("n", i)) }

// newKit has one node per zone name, and all shards on n1, n2 and n3.
func newKit(t *testing.T, shards int, zones ...string) *kit {
	k := &kit{t: t, store: broadcast.New(broadcast.Options{}), down: map[base.NodeID]bool{}, load: map[base.GroupID]ShardFacts{},
		voters: map[base.GroupID][]base.ReplicaID{}, ended: map[uint64]Verb{}, exports: map[uint64]int{}}
	t.Cleanup(k.store.Close)
	k.mirror = meta.NewMirror(k.store)
	spec := meta.FoundingSpec{Engine: "mem", Shards: shards, KeyGroups: 16 * shards}
	for i := range zones {
		spec.Nodes = append(spec.Nodes, meta.FoundingNode{ID: nodeID(i + 1), RaftAddr: fmt.Sprint("addr", i+1)})
	}
	txn, _, err := meta.FoundTxn(k.view(), meta.Founding{Spec: spec, Self: "n1", Cluster: "c", FormatVersion: meta.Version4})
	k.commit(txn, err)
	for i, n := range spec.Nodes {
		k.commit(meta.AdmitNodeTxn(k.view(), meta.Node{ID: n.ID, DiskID: base.DiskID(n.ID), RaftAddr: n.RaftAddr, Zone: zones[i]}))
	}
	recs := make([]meta.Shard, shards)
	for i := range recs {
		recs[i] = meta.Shard{ID: base.GroupID(i + 1), Lo: 16 * i, Hi: 16 * (i + 1), Epoch: 1, Birth: 1, PreferredLeader: nodeID(i%3 + 1)}
		for _, n := range spec.Nodes[:3] {
			recs[i].Replicas = append(recs[i].Replicas, meta.Replica{Node: n.ID, Generation: 1, ReplicaID: base.MakeReplicaID(n.ID, 1), Role: meta.RoleVoter})
		}
	}
	k.commit(meta.PlaceShardsTxn(k.view(), recs))
	k.commit(meta.AdvanceOperationTxn(k.view(), 0, 1, meta.PhaseDone, ""))
	return k
}

func (k *kit) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kit) view() *meta.View {
	v, err := k.mirror.View()
	k.must(err)
	return v
}

// commit reports whether the transaction's conditions held.
func (k *kit) commit(txn broadcast.Txn, err error) bool {
	k.t.Helper()
	k.must(err)
	if meta.Empty(txn) {
		return true
	}
	raw, err := broadcast.EncodeTxn(txn)
	k.must(err)
	k.index++
	res, err := k.store.Apply(k.index, raw)
	k.must(err)
	return res.Err() == nil
}

func (k *kit) facts() *Facts {
	f := &Facts{Up: map[base.NodeID]bool{}, Shards: map[base.GroupID]ShardFacts{}}
	for _, n := range k.view().Nodes() {
		f.Up[n.ID] = !k.down[n.ID]
	}
	for _, rec := range k.view().Shards() {
		s := k.load[rec.ID]
		s.Voting = slices.DeleteFunc(nodesOf(rec), func(n base.NodeID) bool { return k.down[n] })
		f.Shards[rec.ID] = s
	}
	return f
}

func (k *kit) plan(want Intent) (*Plan, error) { return NewPlan(k.view(), 0, k.facts(), want) }

func (k *kit) start(want Intent) *Plan {
	k.t.Helper()
	p, err := k.plan(want)
	k.must(err)
	k.commit(p.Txn, nil)
	return p
}

// answer carries a request out in the model.
func (k *kit) answer(q Request) Reply {
	rec := k.view().Shard(q.Group)
	reply := Reply{Index: 1, Facts: k.facts()}
	if rec == nil {
		return reply
	}
	if q.Node == "" && hasQuorum(rec, reply.Facts) != nil {
		return Reply{Err: base.ErrNoQuorum, Facts: reply.Facts}
	}
	reply.From, reply.Record = rec.Replicas[0].Node, rec.Revision
	switch attempt := q.Spec.Attempt; q.Verb {
	case VerbMembers:
		for _, r := range rec.Replicas {
			if reply.Current = append(reply.Current, r.ReplicaID); r.Role == meta.RoleVoter {
				reply.Voters = append(reply.Voters, r.ReplicaID)
			}
		}
		k.voters[q.Group] = reply.Voters
	case VerbExport:
		if k.view().Shard(q.Spec.Right).On(q.Node) != nil {
			k.exports[attempt]++
		}
	case VerbAbsorb, VerbThaw:
		if before := k.ended[attempt]; before != "" && before != q.Verb || q.Verb == VerbAbsorb && k.exports[attempt] < len(rec.Replicas) {
			k.t.Fatalf("%s of attempt %d after %q and %d exports", q.Verb, attempt, before, k.exports[attempt])
		}
		k.ended[attempt] = q.Verb
	}
	return reply
}

func (k *kit) decide(op *meta.Rescale, answer func(Request) Reply) broadcast.Txn {
	var replies []Reply
	for _, q := range Requests(k.view(), op) {
		replies = append(replies, answer(q))
	}
	txn, _, err := Decide(k.view(), 0, op, replies)
	k.must(err)
	return txn
}

// finish steps all operations to their end.
func (k *kit) finish() {
	k.t.Helper()
	for range 2000 {
		running := k.view().RunningRescales()
		if len(running) == 0 {
			return
		}
		for _, op := range running {
			k.commit(k.decide(op, k.answer), nil)
		}
	}
	op := k.view().RunningRescales()[0]
	k.t.Fatalf("%s is stuck in %s: %s: %s", op.Kind, op.Phase, op.Error, op.Spec)
}

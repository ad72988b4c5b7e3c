package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
)

// threeNodes has one shard of eight key groups on n1, n2 and n3.
func threeNodes(t testing.TB) *meta.View {
	store := broadcast.New(broadcast.Options{})
	view := func() *meta.View {
		v, err := meta.NewView(store.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	apply := func(txn broadcast.Txn, err error) {
		var cmd []byte
		if err == nil {
			cmd, err = broadcast.EncodeTxn(txn)
		}
		if err == nil {
			_, err = store.Apply(store.Snapshot().AppliedIndex()+1, cmd)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	spec, shard := meta.FoundingSpec{KeyGroups: 8, Shards: 1, Engine: "mem"}, meta.Shard{ID: 1, Hi: 8, Epoch: 1, Birth: 1}
	for _, id := range []base.NodeID{"n1", "n2", "n3"} {
		spec.Nodes = append(spec.Nodes, meta.FoundingNode{ID: id, RaftAddr: string(id)})
		shard.Replicas = append(shard.Replicas, meta.Replica{Node: id, Generation: 1, ReplicaID: base.MakeReplicaID(id, 1), Role: meta.RoleVoter})
	}
	txn, op, err := meta.FoundTxn(view(), meta.Founding{Spec: spec, Self: "n1", Cluster: "c", FormatVersion: meta.Version4})
	apply(txn, err)
	for _, n := range spec.Nodes {
		apply(meta.AdmitNodeTxn(view(), meta.Node{ID: n.ID, DiskID: base.DiskID(n.ID), RaftAddr: n.RaftAddr}))
	}
	apply(meta.PlaceShardsTxn(view(), []meta.Shard{shard}))
	apply(meta.AdvanceOperationTxn(view(), 0, op.ID, meta.PhaseDone, ""))
	return view()
}

// member is a replica of shard 1 whose configuration has the voters, such as "123".
func member(node int, term, index uint64, voters string) Member {
	m := Member{Group: 1, Replica: base.ReplicaID(fmt.Sprintf("n%d/1", node)), Last: raftgroup.Position{Term: term, Index: index}}
	for _, v := range voters {
		m.Voters = append(m.Voters, base.ReplicaID(fmt.Sprintf("n%c/1", v)))
	}
	return m
}

func TestCanElect(t *testing.T) {
	for name, c := range map[string]struct {
		members []Member
		want    bool
	}{
		"two of three":                          {[]Member{member(1, 1, 5, "123"), member(2, 1, 9, "123")}, true},
		"one of three":                          {[]Member{member(1, 1, 5, "123")}, false},
		"one of two":                            {[]Member{member(1, 1, 5, "12")}, false},
		"a voter and a learner":                 {[]Member{member(1, 1, 5, "123"), member(4, 1, 5, "123")}, false},
		"a voter that missed a move":            {[]Member{member(3, 1, 5, "123"), member(4, 2, 9, "234")}, true},
		"an empty replica votes":                {[]Member{member(1, 1, 5, "123"), member(2, 0, 0, "")}, true},
		"a majority of the older configuration": {[]Member{member(1, 1, 6, "1234"), member(2, 1, 5, "123")}, false},
	} {
		if got := canElect(c.members); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestEachKeyGroupContinuesFromItsNewestCopy(t *testing.T) {
	replica := func(node base.NodeID, group base.GroupID, lo, hi int, epoch base.Epoch, term, index uint64) Copy {
		return Copy{Source: meta.ShardSource{Node: node, Group: group}, Group: group, Range: rangeOf(lo, hi),
			Age: Age{Epoch: epoch, Last: raftgroup.Position{Term: term, Index: index}}}
	}
	for want, copies := range map[string][]Copy{
		"S2 [0,8) replica n2":                      {replica("n1", 1, 0, 8, 1, 1, 90), replica("n2", 1, 0, 8, 1, 2, 10)},
		"S2 [0,4) replica n2; S3 [4,8) replica n1": {replica("n1", 1, 0, 8, 1, 5, 90), replica("n2", 1, 0, 4, 2, 1, 10)},
		"S8 [0,4) nothing n1; S9 [4,8) replica n2": {replica("n2", 7, 4, 8, 2, 1, 10)},
	} {
		surveys := []*Survey{{Node: "n1"}, {Node: "n2", Copies: copies}}
		var got []string
		d := decide(facts{view: threeNodes(t), lost: []base.NodeID{"n3"}, surveys: surveys})
		for _, s := range d.Steps[1:] {
			got = append(got, fmt.Sprint(s.Next, " ", s.Range, " ", s.From, " ", s.Node))
		}
		if strings.Join(got, "; ") != want || slices.ContainsFunc(d.Steps[1:], func(s Step) bool { return !s.MayLoseWrites }) {
			t.Errorf("got %q, want %q: %+v", got, want, d.Steps)
		}
	}
}

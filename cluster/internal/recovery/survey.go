package recovery

import (
	"cmp"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Survey is what one survivor has (docs/formats/recovery.md).
type Survey struct {
	Node base.NodeID `json:"node"`
	// MaxVersion is the highest cluster version that its build supports.
	MaxVersion int `json:"maxVersion"`
	// Reaches are the nodes that were named as lost and answer it.
	Reaches []base.NodeID `json:"reaches,omitempty"`
	// Members are its running, undamaged replicas, that of the system group included.
	Members []Member `json:"members,omitempty"`
	Copies  []Copy   `json:"copies,omitempty"`
	// Problems are sentences about what it cannot use or build.
	Problems []string `json:"problems,omitempty"`
}

// Member is a replica as an election sees it.
type Member struct {
	Group   base.GroupID       `json:"group"`
	Replica base.ReplicaID     `json:"replica"`
	Term    uint64             `json:"term"`
	Last    raftgroup.Position `json:"last"`
	// Voters are those of its newest configuration.
	Voters []base.ReplicaID `json:"voters,omitempty"`
	// Leads is set on a leader. Settled adds that its configuration is that of the shard's record.
	Leads   bool `json:"leads,omitempty"`
	Settled bool `json:"settled,omitempty"`
	// Incarnation is what it has applied.
	Incarnation base.Incarnation `json:"incarnation,omitempty"`
}

// Copy is the content of some key groups at one point of their history.
type Copy struct {
	Source meta.ShardSource `json:"source"`
	// Group is the shard whose state it is. Child is set on what a split has kept.
	Group base.GroupID   `json:"group"`
	Child base.GroupID   `json:"child,omitempty"`
	Range keygroup.Range `json:"range"`
	Age   Age            `json:"age"`
	// LastWriteMs is the shard's clock at its last entry. Older builds do not report it.
	LastWriteMs uint64 `json:"lastWriteMs,omitempty"`
}

// Age orders the copies of a key group. Splits and merges raise the epoch, so two copies of
// one epoch are of one Raft group.
type Age struct {
	Incarnation base.Incarnation   `json:"incarnation"`
	Epoch       base.Epoch         `json:"epoch"`
	Last        raftgroup.Position `json:"last"`
}

func (a Age) compare(b Age) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Epoch, b.Epoch), a.Last.Compare(b.Last))
}

// isReplica reports whether the copy is a replica's own store and log.
func (c *Copy) isReplica() bool { return c.Source.Group != 0 && c.Source.Kept == "" }

func membersOf(surveys []*Survey, group base.GroupID) (members []Member) {
	for _, s := range surveys {
		if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Group == group }); i >= 0 {
			members = append(members, s.Members[i])
		}
	}
	return members
}

// canElect reports whether one of the members leads or would win an election among them.
func canElect(members []Member) bool {
	return slices.ContainsFunc(members, func(candidate Member) bool {
		votes := 0
		for _, m := range members {
			// A leader's followers may have been asked later than it.
			if slices.Contains(candidate.Voters, m.Replica) && (candidate.Leads || m.Last.Compare(candidate.Last) <= 0) {
				votes++
			}
		}
		return slices.Contains(candidate.Voters, candidate.Replica) && 2*votes > len(candidate.Voters)
	})
}

// newest returns the member with the newest log, the first of equals.
func newest(members []Member) Member {
	return slices.MaxFunc(members, func(a, b Member) int { return a.Last.Compare(b.Last) })
}

func nodeOf(replica base.ReplicaID) base.NodeID {
	node, _, _ := replica.Split()
	return node
}

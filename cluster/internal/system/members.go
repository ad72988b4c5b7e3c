package system

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
)

// safeVoters are the voters that the system group needs, where there are as many
// nodes, before the loss of one disk loses nothing.
const safeVoters = 3

// LacksVoters says in words what the system group of a founding lacks; until it
// has its voters, the loss of the founder's disk would lose the cluster.
func (s *System) LacksVoters(v *meta.View) string {
	var missing []string
	wanted := 0
	voters, _, err := s.Voters()
	if err != nil {
		return err.Error()
	}
	for _, m := range s.WantedMembers(v) {
		if !m.Voter {
			continue
		}
		wanted++
		if !slices.ContainsFunc(voters, func(srv raft.Server) bool { return srv.ID == m.ID }) {
			missing = append(missing, string(m.Node))
		}
	}
	if need := min(wanted, safeVoters); len(voters) < need {
		return fmt.Sprintf("%d of %d voters of the system group have caught up; waiting for %s", len(voters), need, strings.Join(missing, ", "))
	}
	return ""
}

// MaxSystemVoters bounds the voters of the system group; further nodes hold a
// full copy as learners.
const MaxSystemVoters = 5

// WantedMembers are the members that the system group should have: every
// admitted node under its newest generation, the first maxSystemVoters of them
// (in the order of their ids) as voters.
func (s *System) WantedMembers(v *meta.View) []raftgroup.Member {
	var out []raftgroup.Member
	voters := 0
	for _, rec := range v.Nodes() {
		if rec.DiskID == "" || rec.State == meta.NodeRemoved {
			continue
		}
		votes := rec.State == meta.NodeMember && voters < MaxSystemVoters
		if votes {
			voters++
		}
		out = append(out, raftgroup.Member{ID: s.SystemReplica(rec.ID), Node: rec.ID, Voter: votes})
	}
	return out
}

// SystemReplica is the newest known replica id of a node in the system group:
// what the configuration says, or what the node asked for by rejoining.
func (s *System) SystemReplica(node base.NodeID) raft.ServerID {
	best := uint64(1)
	if f := s.Raft.GetConfiguration(); f.Error() == nil {
		for _, srv := range f.Configuration().Servers {
			if n, gen, ok := base.ReplicaID(srv.ID).Split(); ok && n == node {
				best = max(best, gen)
			}
		}
	}
	best = max(best, s.opts.Rejoining(node))
	return raft.ServerID(base.MakeReplicaID(node, best))
}

package system

import (
	"context"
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

// WantedMembers are the members that the system group should have next if all nodes
// answer: every admitted node under its newest generation.
func (s *System) WantedMembers(v *meta.View) []raftgroup.Member {
	return s.wanted(v, func(raft.ServerID) bool { return false })
}

func (s *System) wanted(v *meta.View, silent func(raft.ServerID) bool) []raftgroup.Member {
	var out []raftgroup.Member
	var seats []seat
	for _, rec := range v.Nodes() {
		if rec.State != meta.NodeMember && rec.State != meta.NodeDraining {
			continue
		}
		id := s.SystemReplica(rec.ID)
		if _, generation, _ := base.ReplicaID(id).Split(); rec.Binding != 0 && generation < rec.Rejoin.SystemGeneration {
			id = raft.ServerID(base.MakeReplicaID(rec.ID, rec.Rejoin.SystemGeneration))
		}
		have := s.serverOn(rec.ID)
		out = append(out, raftgroup.Member{ID: id, Node: rec.ID})
		seats = append(seats, seat{node: rec.ID, zone: rec.Zone, votes: have.ID == id && have.Suffrage == raft.Voter,
			silent: silent(id), draining: rec.State == meta.NodeDraining})
	}
	voters := chooseVoters(seats, VoterCount(v))
	for i := range out {
		out[i].Voter = voters[out[i].Node]
	}
	return out
}

// wantedNow is WantedMembers given who answers.
func (s *System) wantedNow(v *meta.View) []raftgroup.Member {
	polled := s.PollMembers()
	return s.wanted(v, func(id raft.ServerID) bool { return id != raft.ServerID(s.Replica) && !polled[id].Known })
}

// serverOn is a node's entry in the newest configuration; without one it has no id and no vote.
func (s *System) serverOn(node base.NodeID) raft.Server {
	for _, srv := range s.Raft.GetConfiguration().Configuration().Servers {
		if base.NodeID(srv.Address) == node {
			return srv
		}
	}
	return raft.Server{Suffrage: raft.Nonvoter}
}

// FollowNodes brings the leader's configuration one step nearer to the node records.
func (s *System) FollowNodes(ctx context.Context, v *meta.View) error {
	if s.HasMembers(s.WantedMembers(v)) || !s.changingMembers.TryLock() {
		return nil
	}
	defer s.changingMembers.Unlock()
	v, err := s.Sync(ctx) // an older view could give a vote back to a node that has left
	if err != nil {
		return err
	}
	return s.ReconcileMembers(s.wantedNow(v), nil)
}

// CheckJoined fails until the committed configuration has a node as it should be.
func (s *System) CheckJoined(ctx context.Context, v *meta.View, node base.NodeID) error {
	if err := s.FollowNodes(ctx, v); err != nil {
		return err
	}
	have := s.serverOn(node)
	if !slices.Contains(s.wantedNow(v), raftgroup.Member{ID: have.ID, Node: node, Voter: have.Suffrage == raft.Voter}) {
		return fmt.Errorf("node %s is catching up with the system group", node)
	}
	return s.awaitCommitted(ctx)
}

// CheckVoters fails until the committed configuration has the voters that it should have.
func (s *System) CheckVoters(ctx context.Context, v *meta.View) error {
	if err := s.FollowNodes(ctx, v); err != nil {
		return err
	}
	if !s.HasMembers(s.WantedMembers(v)) && !s.HasMembers(s.wantedNow(v)) {
		return fmt.Errorf("the voters of the system group are being changed: %w", base.ErrNotReady)
	}
	return s.awaitCommitted(ctx)
}

// CheckLeft fails until the committed configuration gives a draining node no vote.
func (s *System) CheckLeft(ctx context.Context, node base.NodeID) error {
	if !s.changingMembers.TryLock() { // a promotion that was decided before the drain ends first
		return fmt.Errorf("the voters of the system group are being changed: %w", base.ErrNotReady)
	}
	votes := s.serverOn(node).Suffrage == raft.Voter
	s.changingMembers.Unlock()
	if votes {
		return fmt.Errorf("node %s keeps its vote in the system group until other nodes can take over", node)
	}
	return s.awaitCommitted(ctx)
}

// awaitCommitted waits for every earlier entry. It fails on a deposed leader.
func (s *System) awaitCommitted(ctx context.Context) error {
	return s.AwaitIn(ctx, s.Raft.Barrier(raftgroup.EnqueueTimeout))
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

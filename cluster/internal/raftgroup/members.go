package raftgroup

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// Member is a replica that a group should have.
type Member struct {
	ID    raft.ServerID
	Node  base.NodeID
	Voter bool
	// Preferred says that it should lead.
	Preferred bool
}

// MembersOf lists the members that a shard record asks for.
func MembersOf(rec *meta.Shard) []Member {
	out := make([]Member, len(rec.Replicas))
	for i, r := range rec.Replicas {
		out[i] = Member{ID: raft.ServerID(r.ReplicaID), Node: r.Node, Voter: r.Role == meta.RoleVoter, Preferred: r.Node == rec.PreferredLeader}
	}
	return out
}

// ConfigTimeout bounds one change of a Raft configuration.
const ConfigTimeout = 10 * time.Second

// ReconcileMembers moves the group's configuration one step towards what is
// wanted: first out with replicas that are not wanted (a replaced generation
// never answers again), then in with new ones as learners, then learners that
// have caught up become voters, and last, voters that should not vote become learners.
// It runs on the leader; one change at a time.
func (g *Group) ReconcileMembers(want []Member, polled map[raft.ServerID]transport.TermAnswer) error {
	f := g.Raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	have := map[raft.ServerID]raft.Server{}
	for _, s := range f.Configuration().Servers {
		have[s.ID] = s
	}
	wanted := map[raft.ServerID]bool{}
	for _, m := range want {
		wanted[m.ID] = true
	}
	ctx, cancel := context.WithTimeout(g.Ctx, ConfigTimeout)
	defer cancel()
	if !wanted[raft.ServerID(g.Replica)] {
		if len(have) < 2 {
			return nil // nobody else is there yet
		}
		// Somebody else must remove us: hand over first.
		return g.TransferAway(ctx)
	}
	for id, s := range have {
		if !wanted[id] {
			g.Logger.Info("removing a member", "member", string(id), "suffrage", s.Suffrage.String())
			failpoint.Hit("cluster.members.before-remove")
			err := g.AwaitIn(ctx, g.Raft.RemoveServer(id, 0, ConfigTimeout))
			failpoint.Hit("cluster.members.removed")
			return err
		}
	}
	for _, m := range want {
		if _, ok := have[m.ID]; !ok {
			g.Logger.Info("adding a learner", "member", string(m.ID))
			err := g.AwaitIn(ctx, g.Raft.AddNonvoter(m.ID, raft.ServerAddress(m.Node), 0, ConfigTimeout))
			failpoint.Hit("cluster.members.learner-added")
			return err
		}
	}
	return g.promote(ctx, want, have, polled)
}

// promote makes a voter of a learner that holds all that was committed when this
// leader first looked at it (R3); the newest commit would be a moving target.
func (g *Group) promote(ctx context.Context, want []Member, have map[raft.ServerID]raft.Server, polled map[raft.ServerID]transport.TermAnswer) error {
	commit := g.Raft.CommitIndex()
	for _, m := range want {
		if !m.Voter || have[m.ID].Suffrage == raft.Voter {
			continue
		}
		need := g.promoteAt(m.ID, commit)
		if polled == nil {
			polled = g.PollMembers()
		}
		if a, ok := polled[m.ID]; ok && a.LastIndex >= need {
			g.Logger.Info("promoting a learner that has caught up", "member", string(m.ID), "index", a.LastIndex)
			failpoint.Hit("cluster.members.before-promote")
			err := g.AwaitIn(ctx, g.Raft.AddVoter(m.ID, raft.ServerAddress(m.Node), 0, ConfigTimeout))
			failpoint.Hit("cluster.members.promoted")
			return err
		}
	}
	return g.demote(ctx, want, have, polled)
}

// promoteAt is the commit index when this leader first looked at a learner.
func (g *Group) promoteAt(id raft.ServerID, commit uint64) uint64 {
	g.life.Lock()
	defer g.life.Unlock()
	if g.learners == nil {
		g.learners = map[raft.ServerID]uint64{}
	}
	if at, ok := g.learners[id]; ok {
		return at
	}
	g.learners[id] = commit
	return commit
}

// PollMembers asks all other members of the newest configuration for their
// term, last index and clock; those that do not answer in time are missing.
func (g *Group) PollMembers() map[raft.ServerID]transport.TermAnswer {
	f := g.Raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(g.Ctx, g.opts.ElectionTimeout)
	defer cancel()
	type reply struct {
		id raft.ServerID
		a  transport.TermAnswer
		ok bool
	}
	servers := f.Configuration().Servers
	replies := make(chan reply, len(servers))
	asked := 0
	for _, s := range servers {
		if s.ID == raft.ServerID(g.Replica) {
			continue
		}
		asked++
		go func() {
			a, err := g.Poll.Poll(ctx, base.NodeID(s.Address), g.ID)
			replies <- reply{id: s.ID, a: a, ok: err == nil && a.Known && a.Replica == base.ReplicaID(s.ID)}
		}()
	}
	out := map[raft.ServerID]transport.TermAnswer{}
	for range asked {
		if r := <-replies; r.ok {
			out[r.id] = r.a
		}
	}
	g.lastPoll.Store(&memberPoll{g.Raft.CurrentTerm(), out})
	g.noteRoundTrip(servers, out)
	return out
}

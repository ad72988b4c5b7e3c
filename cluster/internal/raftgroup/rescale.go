package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// What a group does for moves, splits and merges.

// HasMembers reports whether the newest configuration is exactly the wanted one.
func (g *Group) HasMembers(want []Member) bool {
	have := g.Raft.GetConfiguration().Configuration().Servers
	return len(have) == len(want) && !slices.ContainsFunc(want, func(m Member) bool {
		return !slices.ContainsFunc(have, func(s raft.Server) bool { return s.ID == m.ID && (s.Suffrage == raft.Voter) == m.Voter })
	})
}

// LacksMember reports whether a wanted member has not been added yet.
func (g *Group) LacksMember(want []Member) bool {
	have := g.Raft.GetConfiguration().Configuration().Servers
	return slices.ContainsFunc(want, func(m Member) bool {
		return !slices.ContainsFunc(have, func(s raft.Server) bool { return s.ID == m.ID })
	})
}

// demote takes the vote of one member that should not have it, if the other voters that
// answer are a quorum without it. A leader transfers its leadership instead.
func (g *Group) demote(ctx context.Context, want []Member, have map[raft.ServerID]raft.Server, polled map[raft.ServerID]transport.TermAnswer) error {
	self := raft.ServerID(g.Replica)
	voters := slices.DeleteFunc(slices.Clone(want), func(m Member) bool { return have[m.ID].Suffrage != raft.Voter })
	for _, m := range voters {
		if m.Voter {
			continue
		}
		if polled == nil {
			polled = g.PollMembers()
		}
		others := slices.DeleteFunc(slices.Clone(voters), func(o Member) bool { return o.ID == m.ID || o.ID != self && !polled[o.ID].Known })
		if 2*len(others) <= len(voters)-1 {
			continue
		}
		if m.ID == self {
			return g.transferToOneOf(ctx, others)
		}
		g.Logger.Info("demoting a voter", "member", string(m.ID))
		err := g.AwaitIn(ctx, g.Raft.DemoteVoter(m.ID, 0, ConfigTimeout))
		failpoint.Hit("cluster.members.demoted")
		return err
	}
	return nil
}

// transferToOneOf tries the members that keep their vote, the preferred leader first.
func (g *Group) transferToOneOf(ctx context.Context, members []Member) (err error) {
	for _, preferred := range []bool{true, false} {
		for _, m := range members {
			if m.Voter && m.Preferred == preferred {
				if err = g.TransferTo(ctx, m.Node); err == nil {
					return nil
				}
			}
		}
	}
	return err
}

// SpreadCommit makes a leader tell its followers now what is committed, instead of with
// the next entry or after the commit timeout. It does not wait.
func (g *Group) SpreadCommit() {
	if r := g.startedRaft(); r != nil && r.State() == raft.Leader {
		r.Barrier(time.Millisecond)
	}
}

// Campaign starts the first election of a new group as soon as a quorum of its replicas
// runs. It gives up when the usual timeout would start one.
func (g *Group) Campaign(firstTerm uint64) {
	ctx, cancel := context.WithTimeout(g.Ctx, g.opts.ElectionTimeout)
	defer cancel()
	for g.Guard.HighestTerm() == firstTerm {
		voters, self, err := g.Voters()
		if err != nil || !self {
			return
		}
		if 2*(len(g.PollMembers())+1) > len(voters) && g.Guard.HighestTerm() == firstTerm {
			g.startElection()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// CutLogThrough takes a snapshot and cuts the log up to an applied index.
func (g *Group) CutLogThrough(index uint64) error {
	rc := g.Raft.ReloadableConfig()
	rc.TrailingLogs = max(g.Raft.LastIndex(), index) - index
	if err := g.Raft.ReloadConfig(rc); err != nil {
		return err
	}
	if err := g.AwaitIn(g.Ctx, g.Raft.Snapshot()); err != nil {
		return err
	}
	first, err := g.Log.FirstIndex()
	if err == nil && first != 0 && first <= index {
		err = fmt.Errorf("the log of %s still starts at %d: %w", g.ID, first, base.ErrNotReady)
	}
	return err
}

package raftgroup

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// When the process of a leader ends, its followers see their connections close, and need not
// wait for the election timeout. Each forgets the leader, and the one with the longest log
// campaigns. It needs the pre-votes of a majority that has forgotten the leader too, so a leader
// that a majority still hears stays. Whatever goes wrong here leaves the usual timeout.

// failoverLooks is how often per election timeout a follower looks whether it can campaign.
const failoverLooks = 50

// peerGone is the transport's PeerGone.
func (g *Group) peerGone(node base.NodeID) {
	r := g.startedRaft()
	if r == nil {
		return
	}
	// raft forgets a leader before it raises its term, so the node leads in this one.
	if term := r.CurrentTerm(); g.LeaderNode() == node && r.CurrentTerm() == term {
		g.Spawn(func() { g.replaceLeader(node, term) })
	}
}

func (g *Group) replaceLeader(gone base.NodeID, term uint64) {
	ctx, cancel := context.WithTimeout(g.Ctx, g.opts.ElectionTimeout)
	defer cancel()
	if g.Wire.ForgetLeader(ctx, term) != nil {
		return
	}
	vacant := func() bool {
		return g.LeaderNode() == "" && g.Raft.CurrentTerm() == term && g.Raft.State() == raft.Follower
	}
	for vacant() {
		voters, self, err := g.Voters()
		if err != nil || !self {
			return
		}
		quorum := len(voters)/2 + 1
		voters = slices.DeleteFunc(voters, func(s raft.Server) bool { return base.NodeID(s.Address) == gone })
		if others, best := g.bestSuccessor(ctx, voters); best && 1+g.preVotes(others, term) >= quorum && vacant() {
			g.Logger.Info("the leader's node has closed its connections; starting an election", "leader", string(gone))
			g.startElection()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(g.opts.ElectionTimeout / failoverLooks):
		}
	}
}

// bestSuccessor returns the other voters that answer, and whether this replica's log is the
// longest. Among equals the group's id decides, which spreads the groups over the nodes.
func (g *Group) bestSuccessor(ctx context.Context, voters []raft.Server) (others []raft.Server, best bool) {
	own, passedSelf := g.Raft.LastIndex(), false
	for i := range voters {
		s := voters[(i+int(g.ID%base.GroupID(len(voters))))%len(voters)]
		if s.ID == raft.ServerID(g.Replica) {
			passedSelf = true
			continue
		}
		a, err := g.Poll.Poll(ctx, base.NodeID(s.Address), g.ID)
		if err != nil || !a.Known || a.Replica != base.ReplicaID(s.ID) {
			continue
		}
		if a.LastIndex > own || a.LastIndex == own && !passedSelf {
			return nil, false
		}
		others = append(others, s)
	}
	return others, true
}

// preVotes counts the voters that would elect this replica in the next term.
func (g *Group) preVotes(voters []raft.Server, term uint64) (granted int) {
	last := g.Last()
	for _, s := range voters {
		req := &raft.RequestPreVoteRequest{Term: term + 1, LastLogIndex: last.Index, LastLogTerm: last.Term,
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.Replica), Addr: []byte(g.Wire.LocalAddr())}}
		var resp raft.RequestPreVoteResponse
		if g.preVoter.RequestPreVote(s.ID, s.Address, req, &resp) == nil && resp.Granted {
			granted++
		}
	}
	return granted
}

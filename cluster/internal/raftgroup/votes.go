package raftgroup

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// Elections across a change of the members. hashicorp/raft departs from section 4 of the
// Raft dissertation in two ways, and each can leave a majority without a leader.

// Position is the end of a replica's log, or of its snapshot if the log is empty.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Compare orders positions as an election does.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// Last is the position of a running replica.
func (g *Group) Last() Position {
	stats := g.Raft.Stats()
	read := func(of string) (p Position) { // raft has formatted the numbers
		p.Term, _ = strconv.ParseUint(stats[of+"_term"], 10, 64)
		p.Index, _ = strconv.ParseUint(stats[of+"_index"], 10, 64)
		return p
	}
	if log := read("last_log"); log.Index >= read("last_snapshot").Index {
		return log
	}
	return read("last_snapshot")
}

// stalledElection is since when a replica without a vote has kept candidates from winning.
type stalledElection struct{ since, last time.Time }

// stalledTimeouts is for how many election timeouts the voters try alone.
const stalledTimeouts = 4

// beforeVote is the transport's BeforeVote.
func (g *Group) beforeVote(candidate *raft.RPCHeader, lastTerm, lastIndex uint64) {
	if g.startedRaft() == nil {
		return
	}
	voters, self, err := g.Voters()
	if err != nil || len(voters) == 0 {
		return
	}
	switch newer := (Position{lastTerm, lastIndex}).Compare(g.Last()); {
	case newer > 0 && !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == raft.ServerID(candidate.ID) }):
		// raft refuses a candidate that does not vote in this replica's configuration, though
		// the candidate's log may have a later one. It uses the id for that check only, and
		// records the vote by the address. A removed replica's log is never the newer one.
		candidate.ID = []byte(voters[0].ID)
	case newer < 0 && !self && g.LeaderNode() == "":
		g.campaignIfStalled()
	}
}

// campaignIfStalled is for a replica that has the uncommitted entry that takes its vote away.
// The others still need that vote, and it refuses them for their shorter logs. It has to win
// the election itself, commit the entry and step down, but raft lets only voters campaign.
func (g *Group) campaignIfStalled() {
	s, now, patience := &g.stalled, time.Now(), stalledTimeouts*g.opts.ElectionTimeout
	if now.Sub(s.last) > patience {
		s.since = now
	}
	if s.last = now; now.Sub(s.since) > patience {
		s.since = now
		g.Spawn(g.startElection)
	}
}

// startElection makes the replica campaign now, without a pre-vote.
func (g *Group) startElection() {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	if err := g.Wire.TimeoutNow(raft.ServerID(g.Replica), g.Wire.LocalAddr(), req, &raft.TimeoutNowResponse{}); err != nil {
		g.Logger.Debug("starting an election", "error", err)
	}
}

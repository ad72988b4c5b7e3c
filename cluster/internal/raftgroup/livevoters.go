package raftgroup

import (
	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/transport"
)

// memberPoll is the result of PollMembers in a term.
type memberPoll struct {
	term    uint64
	answers map[raft.ServerID]transport.TermAnswer
}

// LiveVoters counts the leader and the voters that answered its last poll. It sends
// nothing. known is false unless this replica leads and has polled in its term.
func (g *Group) LiveVoters() (count int, known bool) {
	poll := g.lastPoll.Load()
	if poll == nil || g.Raft.State() != raft.Leader || poll.term != g.Raft.CurrentTerm() {
		return 0, false
	}
	voters, _, err := g.Voters()
	for _, s := range voters {
		if s.ID == raft.ServerID(g.Replica) || poll.answers[s.ID].Known {
			count++
		}
	}
	return count, err == nil
}

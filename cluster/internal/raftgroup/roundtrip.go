package raftgroup

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// RoundTrip is the network's part of the time to hear from a quorum, as of the last PollMembers.
func (g *Group) RoundTrip() time.Duration { return time.Duration(g.roundTrip.Load()) }

func (g *Group) noteRoundTrip(servers []raft.Server, answered map[raft.ServerID]transport.TermAnswer) {
	var trips []time.Duration
	voters := 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if _, ok := answered[s.ID]; ok {
			trips = append(trips, g.Poll.RoundTrip(base.NodeID(s.Address)))
		} else if s.ID == raft.ServerID(g.Replica) {
			trips = append(trips, 0)
		}
	}
	if slices.Sort(trips); len(trips) > voters/2 {
		g.roundTrip.Store(int64(trips[voters/2]))
	}
}

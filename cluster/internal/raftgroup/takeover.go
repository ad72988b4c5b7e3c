package raftgroup

import (
	"fmt"
	"iter"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// Entries yields the entries after one index and through another, as far as the log has not
// been cut.
func (g *Group) Entries(after, through uint64) iter.Seq2[*raft.Log, error] {
	return func(yield func(*raft.Log, error) bool) {
		first, last, err := g.logBounds()
		if err != nil {
			yield(nil, err)
			return
		}
		for i := max(after+1, first); i <= min(through, last); i++ {
			e := &raft.Log{}
			if err := g.Log.GetLog(i, e); !yield(e, err) || err != nil {
				return
			}
		}
	}
}

// TakeOver breaks Raft's rules on purpose, for a group in which no replica can be elected.
// In the name of a leader of a new term it appends commands to the log that ends at end, and
// then a configuration in which only this replica votes. The replica elects itself and commits
// all that it has. After a crash it does the same, or still cannot be elected.
func (g *Group) TakeOver(end Position, term uint64, commands [][]byte, learners []base.ReplicaID) error {
	if g.Last() != end || g.Guard.HighestTerm() >= term {
		return fmt.Errorf("the log of %s has changed: %w", g.ID, base.ErrNotReady)
	}
	self, addr := raft.ServerID(g.Replica), g.Wire.LocalAddr()
	members := raft.Configuration{Servers: []raft.Server{{ID: self, Address: addr, Suffrage: raft.Voter}}}
	for _, id := range learners {
		node, _, _ := id.Split()
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(node), Suffrage: raft.Nonvoter})
	}
	req := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: []byte(addr)},
		Term: term, PrevLogEntry: end.Index, PrevLogTerm: end.Term}
	add := func(kind raft.LogType, data []byte) {
		req.Entries = append(req.Entries, &raft.Log{Index: end.Index + uint64(len(req.Entries)) + 1, Term: term, Type: kind, Data: data})
	}
	for _, cmd := range commands {
		add(raft.LogCommand, cmd)
	}
	add(raft.LogConfiguration, raft.EncodeConfiguration(members))
	var resp raft.AppendEntriesResponse
	if err := g.Wire.AppendEntries(self, addr, req, &resp); err != nil {
		return fmt.Errorf("taking over %s: %w: %w", g.ID, base.ErrOutcomeUnknown, err)
	}
	if !resp.Success {
		return fmt.Errorf("taking over %s: raft refused the entries: %w", g.ID, base.ErrNotReady)
	}
	failpoint.Hit("cluster.recover.appended")
	g.startElection()
	return nil
}

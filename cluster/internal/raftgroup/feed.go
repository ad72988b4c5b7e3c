package raftgroup

import "github.com/hashicorp/raft"

// maxAppendEntries is how many entries raft loads at once for a follower, whatever their size.
const maxAppendEntries = 64

// feed implements transport.Feed.
type feed struct{ g *Group }

func (f feed) Leads(term uint64) bool {
	r := f.g.startedRaft()
	return r != nil && r.State() == raft.Leader && f.g.Guard.HighestTerm() == term
}

func (f feed) Last() uint64 {
	last, _ := f.g.early.LastIndex() // a log that has failed stops the group
	return last
}

func (f feed) Committed() uint64 {
	if r := f.g.startedRaft(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

func (f feed) Extend(m *raft.AppendEntriesRequest) (full bool) {
	r := f.g.startedRaft()
	if r == nil {
		return false
	}
	entries, commit, last := m.Entries, r.CommitIndex(), r.LastIndex()
	for i := m.PrevLogEntry + uint64(len(entries)) + 1; i <= last && len(entries) < maxAppendEntries; i++ {
		e := new(raft.Log)
		if f.g.early.GetLog(i, e) != nil { // raft meets the same error, and knows what to do
			break
		}
		entries = append(entries, e)
	}
	// Another leader can change this log or its commit index only after a higher term is stored.
	if !f.Leads(m.Term) {
		return false
	}
	m.Entries, m.LeaderCommitIndex = entries, commit
	return len(entries) == maxAppendEntries
}

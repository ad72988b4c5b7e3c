package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// raft sends a follower one append for each wake-up. A pipeline changes that pace: slower for a
// follower that no commit waits for, and faster for one that is behind. It does so by changing
// the request in place, because raft continues after the entries that it finds there.

// spareInterval is the least time between two appends to a follower that the last commit did
// not need. It is also the longest that a commit waits for it when another follower falters.
const spareInterval = 5 * time.Millisecond

// Feed is what a pipeline needs of a leader to pace its appends.
type Feed interface {
	// Leads reports whether the replica leads in a term.
	Leads(term uint64) bool
	// Last returns the end of the log, with the entries that are being stored.
	Last() uint64
	// Committed returns the commit index.
	Committed() uint64
	// Extend adds the entries that follow those of m, as many as an append takes, and the
	// newest commit index. It changes nothing unless the replica still leads in m's term.
	// full says that more entries may follow.
	Extend(m *raft.AppendEntriesRequest) (full bool)
}

// holdBack delays an append to a spare follower, so that it carries several entries for the
// price of one: a message each way and an fsync.
func (p *pipeline) holdBack(args *raft.AppendEntriesRequest) {
	wait := spareInterval - time.Since(p.told.at)
	if wait <= 0 || !p.spare.Load() {
		return
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		p.g.opts.Feed.Extend(args)
	case <-p.done:
	}
}

// noteAnswer records whether the entries of an append were committed without its follower.
func (p *pipeline) noteAnswer(args *raft.AppendEntriesRequest) {
	if n := len(args.Entries); n > 0 && p.g.opts.Feed != nil {
		p.spare.Store(p.g.opts.Feed.Committed() >= args.Entries[n-1].Index)
	}
}

// sendBacklog sends args and what follows it in the log, with two appends under way.
func (p *pipeline) sendBacklog(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	part := *args
	first, err := p.send(&part, resp)
	if err != nil {
		return nil, err
	}
	for sent, full := first, true; full; {
		last := args.Entries[len(args.Entries)-1]
		next := *args
		next.PrevLogEntry, next.PrevLogTerm, next.Entries = last.Index, last.Term, nil
		if full = p.g.opts.Feed.Extend(&next); len(next.Entries) == 0 {
			break
		}
		before := sent
		if sent, err = p.send(&next, new(raft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		*args = next
		select {
		case <-before.done:
			full = full && before.err == nil && before.resp.Success
		case <-p.done:
			return nil, p.why()
		}
	}
	return first, nil
}

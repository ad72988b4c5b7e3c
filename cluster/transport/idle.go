package transport

import (
	"runtime"
	"time"

	"github.com/hashicorp/raft"
)

// On a node with many groups, idle traffic would cost a system call and several wake-ups
// per group, follower and interval. So heartbeats leave together, and share the writes and
// reads of their connection. Each still goes to its own group and gets that group's answer.

const (
	// manyGroups is from how many groups on a node this pays.
	manyGroups = 16
	// repeatBeats is after how many beats an append that says nothing new is sent again.
	repeatBeats = 8
)

func (t *Transport) hasManyGroups() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.groups) >= manyGroups
}

func (g *Group) amongMany() bool { return g.opts.Beat > 0 && g.t.hasManyGroups() }

// gather lets the groups that are ready to send share a connection's next write.
func (t *Transport) gather() {
	if t.hasManyGroups() {
		runtime.Gosched()
	}
}

// awaitBeat waits for the next multiple of the beat.
func (g *Group) awaitBeat() {
	if !g.amongMany() {
		return
	}
	select {
	case <-time.After(g.opts.Beat - time.Since(g.t.beatOrigin)%g.opts.Beat):
	case <-g.done:
	}
}

// told is what a pipeline's follower was last sent, and when.
type told struct {
	last, commit uint64
	at           time.Time
}

// redundant reports whether an append only repeats the commit index, as raft does at every
// commit timeout. Such an append is dropped, not answered, so it never counts as contact.
func (p *pipeline) redundant(args *raft.AppendEntriesRequest) bool {
	now := toldBy(args)
	return len(args.Entries) == 0 && now.last == p.told.last && now.commit == p.told.commit &&
		now.at.Sub(p.told.at) < repeatBeats*p.g.opts.Beat && p.g.amongMany()
}

func toldBy(args *raft.AppendEntriesRequest) told {
	return told{last: args.PrevLogEntry + uint64(len(args.Entries)), commit: args.LeaderCommitIndex, at: time.Now()}
}

// unsentFuture is the future of a redundant append. Its response is not a success.
func unsentFuture(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *appendFuture {
	f := &appendFuture{args: args, resp: resp, done: make(chan struct{})}
	close(f.done)
	return f
}

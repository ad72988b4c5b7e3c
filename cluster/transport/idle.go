package transport

import (
	"runtime"
	"time"

	"github.com/hashicorp/raft"
)

// On a node with many groups, idle traffic would cost a system call and several wake-ups
// per group, follower and interval. So heartbeats leave together, and share the writes and
// reads of their connection. Each still goes to its own group and gets that group's answer.
// raft's goroutines would wake for timers of their own in between, so they are kept waiting here.

const (
	// manyGroups is from how many groups on a node this pays.
	manyGroups = 16
	// repeatBeats is after how many beats an append that says nothing new is sent again.
	repeatBeats = 16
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

// afterBeats returns the time until the end of so many beats, of which the first has begun.
func (g *Group) afterBeats(n int) time.Duration {
	return time.Duration(n)*g.opts.Beat - time.Since(g.t.beatOrigin)%g.opts.Beat
}

// beat sends a heartbeat. Among many groups it sends one at every beat for as long as raft
// would learn nothing but that the follower has answered, and tells it that by the pipeline.
func (g *Group) beat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for again := false; ; again = true {
		many := g.amongMany()
		if many {
			select {
			case <-time.After(g.afterBeats(1)):
			case <-g.done:
			}
		}
		if again && !g.opts.Feed.Leads(args.Term) {
			return nil // with the last answer, which a former leader has no use for
		}
		err := g.small(target, typeAppend, putAppend(beginFrame(128), id, args), args, func(b []byte) error {
			return decodeAppendResponse(b, resp)
		}, resp)
		if err != nil || !resp.Success || !many || g.opts.Feed == nil || !g.passOn(id, *args, *resp) {
			return err
		}
	}
}

// passOn hands raft an answered heartbeat as the answer to an append without entries.
func (g *Group) passOn(id raft.ServerID, args raft.AppendEntriesRequest, resp raft.AppendEntriesResponse) bool {
	g.mu.Lock()
	p := g.mu.pipelines[id]
	g.mu.Unlock()
	if p == nil || p.cause.Load() != nil || len(p.ready) > 0 {
		return false
	}
	select {
	case p.ready <- unsentFuture(&args, &resp):
		return true
	default:
		return false
	}
}

// Appended says that the leader's log has grown. A group with a Feed must call it.
func (g *Group) Appended() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.mu.pipelines {
		select {
		case p.news <- struct{}{}:
		default:
		}
	}
}

// rest waits while the follower has the whole log and knows that it is committed.
func (p *pipeline) rest(args *raft.AppendEntriesRequest) {
	if p.g.opts.Feed == nil || args.LeaderCommitIndex != args.PrevLogEntry {
		return
	}
	timer := time.NewTimer(p.g.afterBeats(repeatBeats))
	defer timer.Stop()
	for p.g.opts.Feed.Last() == args.PrevLogEntry && p.g.opts.Feed.Leads(args.Term) {
		select {
		case <-p.news:
			continue
		case <-timer.C:
		case <-p.conn.done:
		case <-p.done:
		}
		p.told.at = time.Time{} // the next append is sent
		return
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

// unsentFuture is the future of an append that did not take the pipeline.
func unsentFuture(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *appendFuture {
	f := &appendFuture{start: time.Now(), args: args, resp: resp, done: make(chan struct{})}
	close(f.done)
	return f
}

package transport

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// maxGroupQueue bounds the requests that wait for one group, by count.
const maxGroupQueue = 1024

// GroupOptions configures one group's transport.
type GroupOptions struct {
	// Local is the server id of the replica on this node. Requests that mean
	// another id are refused (rule R3: a replica that came back under a new id
	// must not answer for the old one). Empty accepts every id.
	Local raft.ServerID
	// Muted registers the group muted.
	Muted bool
	// PrepareSnapshot is called before an InstallSnapshot reaches raft. It
	// fetches and verifies the files that the manifest names and takes as long
	// as it needs, but reports progress (ReportProgress; FetchFile does so by
	// itself), or the sender gives up after its StallTimeout. It never runs
	// twice at once for a group. Nil: the manifest goes to raft at once. Its
	// context ends when the group is closed or a newer leader sends other
	// content.
	PrepareSnapshot func(ctx context.Context, meta SnapshotMeta, manifest []byte, from base.NodeID) error
	// HasSnapshot says whether the replica holds what a snapshot covers, and
	// must keep what it has behind it: raft would put the state machine back and
	// cut the whole log, with entries that this replica has acknowledged. The
	// leader is then told success without raft. It is asked right before raft
	// would get the snapshot, when nothing else can reach raft in between; it
	// must not block long. Nil: never.
	HasSnapshot func(meta SnapshotMeta) (bool, error)
	// SnapshotOver returns the end of the replica's own newest snapshot if that
	// covers an entry which the log does not hold any more; else 0. It is asked for
	// the previous entry of every append and must be quick where the log holds it.
	// Nil: 0.
	SnapshotOver func(index uint64) (uint64, error)
	// SnapshotRefused is told why a replica elsewhere did not take the snapshot that
	// this one, a leader, had sent; it must not block. Nil: nobody is.
	SnapshotRefused func(err error)
	// Beat is the interval at which a node with many groups sends heartbeats. 0: at once.
	Beat time.Duration
	// AwaitDurable waits until the local log is durable up to an index, or cancel is closed.
	// A follower's success reaches raft only after that. Nil: entries are durable before
	// they are sent.
	AwaitDurable func(index uint64, cancel <-chan struct{}) error
	// BeforeVote sees a vote or pre-vote request right before raft does, and may change
	// its header. It must not block. May be nil.
	BeforeVote func(header *raft.RPCHeader, lastTerm, lastIndex uint64)
	// Room is asked after each append. Unless it returns nil, further appends and installs wait
	// until that channel is closed, while votes and heartbeats go on. It must not block. May be nil.
	Room func() <-chan struct{}
	// Feed lets pipelines pace their appends. Nil: they send what raft gives them, at once.
	Feed Feed
	// PeerGone is told when all connections with a node have closed and a new one has
	// failed. It must not block. May be nil.
	PeerGone func(base.NodeID)
}

// SnapshotMeta describes a snapshot that a leader sends.
type SnapshotMeta struct {
	Group              base.GroupID
	Term               uint64 // the leader's term
	LastIndex          uint64 // last log entry that the snapshot holds
	LastTerm           uint64
	Configuration      raft.Configuration
	ConfigurationIndex uint64
}

// Group is the raft.Transport of one group on this node. Server addresses are
// node ids (rule R4). It implements raft.WithPreVote and raft.WithClose.
type Group struct {
	t        *Transport
	id       base.GroupID
	opts     GroupOptions
	muted    atomic.Bool
	consumer chan raft.RPC // unbuffered; fed by pump only; never closed
	done     chan struct{} // closed by Close
	ctx      context.Context
	cancel   context.CancelFunc
	install  installer

	mu struct {
		sync.Mutex
		closed bool
		urgent []inbound // votes, heartbeats, TimeoutNow: before the appends
		bulk   []inbound // appends and installs, in order of arrival
		bytes  int       // of bulk
		// pipelines are the open ones, by follower.
		pipelines map[raft.ServerID]*pipeline
	}
	wake chan struct{} // one slot: something waits
}

var (
	_ raft.Transport   = (*Group)(nil)
	_ raft.WithPreVote = (*Group)(nil)
	_ raft.WithClose   = (*Group)(nil)
)

// inbound is a request on its way to raft's main loop. respond is called once,
// or never if the message is dropped because of a mute.
type inbound struct {
	cmd     any
	reader  io.Reader
	size    int
	respond func(any, error)
	// instead, if set, may answer in place of raft, right before raft would get
	// the request.
	instead func() (resp any, answered bool, err error)
}

// Group registers a group and returns its transport. It fails with
// base.ErrConflict if the group is registered already: close the old one first.
func (t *Transport) Group(id base.GroupID, o GroupOptions) (*Group, error) {
	g := &Group{t: t, id: id, opts: o, consumer: make(chan raft.RPC), done: make(chan struct{}), wake: make(chan struct{}, 1)}
	g.mu.pipelines = make(map[raft.ServerID]*pipeline)
	g.ctx, g.cancel = context.WithCancel(t.ctx)
	g.muted.Store(o.Muted)
	t.mu.Lock()
	taken := t.mu.groups[id] != nil
	if !taken && !t.mu.closed {
		t.mu.groups[id] = g
	}
	t.mu.Unlock()
	if taken {
		g.cancel()
		return nil, fmt.Errorf("registering group %s: %w", id, base.ErrConflict)
	}
	if !t.spawn(g.pump) {
		g.cancel()
		return nil, fmt.Errorf("registering group %s: %w", id, base.ErrClosed)
	}
	return g, nil
}

// Close unregisters the group. Requests that wait are answered with
// base.ErrNoSuchShard, and calls under way return. raft closes its transport
// only after its goroutines have ended, and these may wait AppendTimeout for a
// peer that is gone: call Shutdown, then Close, then wait for the future.
func (g *Group) Close() error {
	g.mu.Lock()
	if g.mu.closed {
		g.mu.Unlock()
		return nil
	}
	g.mu.closed = true
	waiting := append(g.mu.urgent, g.mu.bulk...)
	g.mu.urgent, g.mu.bulk = nil, nil
	g.addQueuedLocked(-g.mu.bytes)
	g.mu.Unlock()
	g.t.mu.Lock()
	if g.t.mu.groups[g.id] == g {
		delete(g.t.mu.groups, g.id)
	}
	g.t.mu.Unlock()
	close(g.done)
	g.cancel()
	for _, in := range waiting {
		in.respond(nil, g.gone())
	}
	return nil
}

func (g *Group) gone() error { return fmt.Errorf("serving group %s: %w", g.id, base.ErrNoSuchShard) }

// Mute drops the Raft traffic and the term polls of the group in both directions
// (damaged replica, rule R3). It concerns this registration only: the replica that
// follows under the same group id is registered unmuted, unless its options say
// otherwise.
func (g *Group) Mute(on bool) { g.muted.Store(on) }

// quiet reports whether the group's messages are dropped now.
func (g *Group) quiet() bool {
	if g.muted.Load() || g.t.muted.Load() {
		g.t.metrics.muted.Inc()
		return true
	}
	return false
}

// groupQueueFloor is what a group may queue even if others have used up the
// node's limit.
const groupQueueFloor = 1 << 20

func (g *Group) hasRoomLocked(size int) bool {
	return g.mu.bytes == 0 || g.mu.bytes+size <= groupQueueFloor || int(g.t.queued.Load())+size <= g.t.opts.GroupQueueBytes
}

// QueuedBytes is the size of the received appends that wait, over all groups.
func (t *Transport) QueuedBytes() int64 { return t.queued.Load() }

func (g *Group) addQueuedLocked(size int) {
	g.mu.bytes += size
	g.t.queued.Add(int64(size))
}

// enqueue hands a request to the pump. It never blocks.
func (g *Group) enqueue(in inbound, urgent bool) {
	if g.quiet() {
		return
	}
	g.mu.Lock()
	var err error
	switch {
	case g.mu.closed:
		err = g.gone()
	case urgent && len(g.mu.urgent) < maxGroupQueue:
		g.mu.urgent = append(g.mu.urgent, in)
	case !urgent && len(g.mu.bulk) < maxGroupQueue && g.hasRoomLocked(in.size):
		g.mu.bulk = append(g.mu.bulk, in)
		g.addQueuedLocked(in.size)
	default:
		g.t.metrics.overloads.Inc()
		err = fmt.Errorf("queueing for group %s: %w", g.id, base.ErrOverloaded)
	}
	g.mu.Unlock()
	if err != nil {
		in.respond(nil, err)
		return
	}
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *Group) next(onlyUrgent bool) (in inbound, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := &g.mu.urgent
	if len(*q) == 0 && !onlyUrgent {
		q = &g.mu.bulk
	}
	if len(*q) == 0 {
		return in, false
	}
	in = (*q)[0]
	(*q)[0] = inbound{}
	if *q = (*q)[1:]; len(*q) == 0 {
		*q = nil
	}
	if q == &g.mu.bulk {
		g.addQueuedLocked(-in.size)
	}
	return in, true
}

// pump feeds raft's main loop one request at a time. raft answers each before
// it takes the next, so waiting for the answer costs no parallelism, and a
// vote or heartbeat overtakes the appends that wait here.
func (g *Group) pump() {
	answer := make(chan raft.RPCResponse, 1) // empty between two requests
	var room <-chan struct{}                 // nil unless appends wait
	for {
		in, ok := g.next(room != nil)
		if !ok {
			select {
			case <-room:
				room = nil
				continue
			case <-g.wake:
				continue
			case <-g.done:
				return
			}
		}
		if g.quiet() {
			continue
		}
		if in.instead != nil {
			if resp, answered, err := in.instead(); answered || err != nil {
				if !g.quiet() {
					in.respond(resp, err)
				}
				continue
			}
		}
		if m, ok := in.cmd.(*raft.AppendEntriesRequest); ok {
			m, err := g.asRaftTakes(m)
			if err != nil {
				in.respond(nil, err)
				continue
			}
			in.cmd = m
		} else if g.opts.BeforeVote != nil {
			g.beforeVote(in.cmd)
		}
		select {
		case g.consumer <- raft.RPC{Command: in.cmd, Reader: in.reader, RespChan: answer}:
		case <-g.done:
			in.respond(nil, g.gone())
			return
		}
		select {
		case a := <-answer:
			if !g.quiet() {
				in.respond(a.Response, a.Error)
			}
			if m, ok := in.cmd.(*raft.AppendEntriesRequest); ok && m.LeaderCommitIndex > 0 && g.opts.Room != nil {
				room = g.opts.Room()
			}
		case <-g.done:
			in.respond(nil, g.gone())
			return
		}
	}
}

func (g *Group) beforeVote(cmd any) {
	switch m := cmd.(type) {
	case *raft.RequestVoteRequest:
		g.opts.BeforeVote(&m.RPCHeader, m.LastLogTerm, m.LastLogIndex)
	case *raft.RequestPreVoteRequest:
		g.opts.BeforeVote(&m.RPCHeader, m.LastLogTerm, m.LastLogIndex)
	}
}

// checkTarget refuses a request for another replica than ours.
func (g *Group) checkTarget(target raft.ServerID) error {
	if g.opts.Local == "" || target == g.opts.Local {
		return nil
	}
	g.t.metrics.wrongReplica.Inc()
	return fmt.Errorf("serving group %s: the request means replica %.64q, this is %s: %w", g.id, target, g.opts.Local, base.ErrIdentity)
}

// Consumer implements raft.Transport.
func (g *Group) Consumer() <-chan raft.RPC { return g.consumer }

// LocalAddr implements raft.Transport: the address is the node id (rule R4).
func (g *Group) LocalAddr() raft.ServerAddress { return raft.ServerAddress(g.t.opts.Identity.Node) }

// EncodePeer implements raft.Transport.
func (g *Group) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (g *Group) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport and does nothing, on purpose
// (rule R1). raft offers a fast path that runs appendEntries for heartbeats
// outside its main loop. Two writes of the term can then race across an fsync:
// a voter that granted a vote for term 3 ends with term 2 in memory and on
// disk, and accepts appends of the deposed leader. TestTermRace shows it with
// raft's own transport. Heartbeats take the main loop like everything else;
// what the fast path was for, heartbeats behind large appends, is solved by
// connections and a queue of their own.
func (g *Group) SetHeartbeatHandler(func(raft.RPC)) {}

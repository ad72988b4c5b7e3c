package transport

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// AppendEntries implements raft.Transport.
func (g *Group) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		return g.beat(id, target, args, resp)
	}
	for _, part := range splitAppend(args) {
		ctx, cancel := context.WithTimeout(g.ctx, g.t.opts.AppendTimeout)
		err := g.exchange(ctx, target, typeAppend, appendFrame(id, part), part, func(b []byte) error {
			return decodeAppendResponse(b, resp)
		}, resp, false)
		cancel()
		if err != nil || !resp.Success || resp.Term > args.Term {
			return err
		}
	}
	return g.awaitDurable(args, g.done)
}

// awaitDurable waits for the last entry of a request, whose success lets raft commit it.
func (g *Group) awaitDurable(args *raft.AppendEntriesRequest, cancel <-chan struct{}) error {
	if g.opts.AwaitDurable == nil || len(args.Entries) == 0 {
		return nil
	}
	return g.opts.AwaitDurable(args.Entries[len(args.Entries)-1].Index, cancel)
}

// isHeartbeat recognises what raft's heartbeat goroutine sends.
func isHeartbeat(m *raft.AppendEntriesRequest) bool {
	return len(m.Entries) == 0 && m.PrevLogEntry == 0 && m.PrevLogTerm == 0 && m.LeaderCommitIndex == 0
}

// appendSplit is the size from which an append is sent as several.
const appendSplit = 4 << 20

func appendSize(m *raft.AppendEntriesRequest) int {
	n := 256
	for _, e := range m.Entries {
		n += entryOverhead + len(e.Data) + len(e.Extensions)
	}
	return n
}

func appendFrame(id raft.ServerID, m *raft.AppendEntriesRequest) []byte {
	return putAppend(beginFrame(appendSize(m)), id, m)
}

// splitAppend cuts a large append into several that follow each other. Each is
// a correct AppendEntries by itself; raft limits appends by count only, and
// 64 large entries would hold the connection for long.
func splitAppend(m *raft.AppendEntriesRequest) []*raft.AppendEntriesRequest {
	if appendSize(m) <= appendSplit {
		return []*raft.AppendEntriesRequest{m}
	}
	var parts []*raft.AppendEntriesRequest
	prevIndex, prevTerm := m.PrevLogEntry, m.PrevLogTerm
	for rest := m.Entries; len(rest) > 0; {
		size, k := 0, 0
		for k < len(rest) {
			size += entryOverhead + len(rest[k].Data) + len(rest[k].Extensions)
			if k > 0 && size > appendSplit {
				break
			}
			k++
		}
		part := *m
		part.PrevLogEntry, part.PrevLogTerm, part.Entries = prevIndex, prevTerm, rest[:k:k]
		prevIndex, prevTerm = rest[k-1].Index, rest[k-1].Term
		parts = append(parts, &part)
		rest = rest[k:]
	}
	return parts
}

// RequestVote implements raft.Transport.
func (g *Group) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return g.small(target, typeVote, putVote(beginFrame(128), id, args), args, func(b []byte) error {
		return decodeVoteResponse(b, resp)
	}, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (g *Group) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return g.small(target, typePreVote, putPreVote(beginFrame(128), id, args), args, func(b []byte) error {
		return decodePreVoteResponse(b, resp)
	}, resp)
}

// TimeoutNow implements raft.Transport. With this node as the target it makes
// the local replica stand for election at once.
func (g *Group) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return g.small(target, typeTimeoutNow, putTimeoutNow(beginFrame(128), id, args), args, func(b []byte) error {
		return decodeTimeoutNowResponse(b, resp)
	}, resp)
}

func (g *Group) small(target raft.ServerAddress, t frameType, b []byte, args any, decode func([]byte) error, resp any) error {
	ctx, cancel := context.WithTimeout(g.ctx, g.t.opts.SmallTimeout)
	defer cancel()
	return g.exchange(ctx, target, t, b, args, decode, resp, true)
}

// exchange sends a request and decodes its answer; a target on this node is
// served without the network.
func (g *Group) exchange(ctx context.Context, target raft.ServerAddress, t frameType, b []byte, args any, decode func([]byte) error, resp any, urgent bool) error {
	if g.quiet() {
		return g.silenced()
	}
	node := base.NodeID(target)
	if node == g.t.opts.Identity.Node {
		return g.local(ctx, args, resp)
	}
	p := g.t.peer(node)
	l := p.urgent
	if !urgent {
		l = p.appendLane(g.id)
	}
	body, err := l.roundTrip(ctx, b, t, g.id, g.done)
	if err != nil {
		return fmt.Errorf("sending for group %s: %w", g.id, err)
	}
	if g.quiet() { // muted while the request was under way
		return g.silenced()
	}
	return decode(body)
}

// Probe waits until raft's main loop has answered a request that changes
// nothing: an append of term 0, which every replica that has a term refuses as
// older. The replica must have had a term; without one it would follow. A muted
// or closed group is not asked.
func (g *Group) Probe(ctx context.Context) error {
	if g.quiet() {
		return nil
	}
	node := []byte(g.t.opts.Identity.Node)
	return g.tellRaft(ctx, &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.opts.Local), Addr: node}}, true)
}

// tellRaft queues an append that this node has made up, and waits until raft has taken it.
func (g *Group) tellRaft(ctx context.Context, m *raft.AppendEntriesRequest, urgent bool) error {
	got := make(chan error, 1)
	g.enqueue(inbound{cmd: m, respond: func(_ any, err error) { got <- err }}, urgent)
	select {
	case err := <-got:
		return err
	case <-g.done:
		return g.gone()
	case <-ctx.Done():
		return fmt.Errorf("waiting for raft of group %s: %w: %w", g.id, base.ErrUnavailable, ctx.Err())
	}
}

func (g *Group) silenced() error {
	return fmt.Errorf("sending for group %s: the replica is muted: %w", g.id, base.ErrNotReady)
}

// local runs a request against the replica on this node.
func (g *Group) local(ctx context.Context, args, resp any) error {
	type answer struct {
		resp any
		err  error
	}
	got := make(chan answer, 1)
	g.enqueue(inbound{cmd: args, respond: func(r any, err error) { got <- answer{r, err} }}, true)
	select {
	case a := <-got:
		if a.err != nil {
			return a.err
		}
		return assign(resp, a.resp)
	case <-ctx.Done():
		return fmt.Errorf("serving group %s locally: %w: %w", g.id, base.ErrUnavailable, ctx.Err())
	}
}

func assign(dst, src any) error {
	switch d := dst.(type) {
	case *raft.AppendEntriesResponse:
		if s, ok := src.(*raft.AppendEntriesResponse); ok {
			*d = *s
			return nil
		}
	case *raft.RequestVoteResponse:
		if s, ok := src.(*raft.RequestVoteResponse); ok {
			*d = *s
			return nil
		}
	case *raft.RequestPreVoteResponse:
		if s, ok := src.(*raft.RequestPreVoteResponse); ok {
			*d = *s
			return nil
		}
	case *raft.TimeoutNowResponse:
		if s, ok := src.(*raft.TimeoutNowResponse); ok {
			*d = *s
			return nil
		}
	}
	return fmt.Errorf("taking a local answer of type %T: %w", src, base.ErrInternal)
}

package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// serveRaft decodes a raft request and queues it for its group.
func (c *serverConn) serveRaft(f frame) {
	g := c.t.group(f.group)
	if g == nil {
		c.replyError(f, fmt.Errorf("serving group %s: %w", f.group, base.ErrNoSuchShard))
		return
	}
	var target raft.ServerID
	var cmd any
	var err error
	urgent := true
	switch f.typ {
	case typeAppend:
		var m *raft.AppendEntriesRequest
		target, m, err = decodeAppend(f.body)
		urgent = err == nil && isHeartbeat(m)
		cmd = m
	case typeVote:
		target, cmd, err = decodeAs(decodeVote(f.body))
	case typePreVote:
		target, cmd, err = decodeAs(decodePreVote(f.body))
	case typeTimeoutNow:
		target, cmd, err = decodeAs(decodeTimeoutNow(f.body))
	}
	if err == nil {
		err = g.checkTarget(target)
	}
	if err == nil {
		err = c.checkSender(cmd.(raft.WithRPCHeader))
	}
	if err != nil {
		c.replyError(f, err)
		return
	}
	g.enqueue(inbound{cmd: cmd, size: len(f.body), respond: func(r any, err error) { c.replyRaft(f, r, err) }}, urgent)
}

func decodeAs[M any](target raft.ServerID, m *M, err error) (raft.ServerID, any, error) {
	return target, m, err
}

func (c *serverConn) replyRaft(f frame, resp any, err error) {
	if err != nil {
		c.replyError(f, err)
		return
	}
	b := beginFrame(96)
	switch m := resp.(type) {
	case *raft.AppendEntriesResponse:
		b = putAppendResponse(b, m)
	case *raft.RequestVoteResponse:
		b = putVoteResponse(b, m)
	case *raft.RequestPreVoteResponse:
		b = putPreVoteResponse(b, m)
	case *raft.TimeoutNowResponse:
		b = putRPCHeader(b, m.RPCHeader)
	case *raft.InstallSnapshotResponse:
		b = putInstallResponse(b, m)
	default:
		c.replyError(f, fmt.Errorf("answering for group %s with a %T: %w", f.group, resp, base.ErrInternal))
		return
	}
	c.replyOK(f, b)
}

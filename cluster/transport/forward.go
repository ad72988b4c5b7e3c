package transport

import (
	"context"
	"fmt"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// The methods that carry clients' requests. Their handlers must accept an empty body.
const (
	MethodForwardWrite uint8 = 27
	MethodForwardRead  uint8 = 28
)

// maxForward bounds their requests and answers. It is the limit of a client's message.
const maxForward = 16 << 20

// Forward is Call for a client's request. It uses a connection of its own, so that
// clients cannot crowd out the cluster's calls. A request that was never sent fails
// with the outcome "not applied".
func (t *Transport) Forward(ctx context.Context, node base.NodeID, method uint8, req []byte) ([]byte, error) {
	if len(req) > maxForward {
		return nil, fmt.Errorf("forwarding %d bytes: %w", len(req), base.ErrTooLarge)
	}
	if node == t.opts.Identity.Node {
		return t.runCall(ctx, node, method, req)
	}
	p := t.peer(node)
	select {
	case p.forwarding <- struct{}{}:
		defer func() { <-p.forwarding }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting to forward to node %s: %w", node, base.ErrOverloaded)
	}
	c, err := p.forward.get(ctx)
	if err != nil {
		return nil, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, Hint: fmt.Sprintf("cannot forward to node %s: %v", node, err)}
	}
	if len(req) > MaxCall { // an older build cannot read such a frame
		if _, err := c.callMethod(ctx, node, method, nil); err != nil {
			return nil, err
		}
	}
	return c.callMethod(ctx, node, method, req)
}

// replyForwarded waits for room, because a few large answers fill the send queue.
func (c *serverConn) replyForwarded(ctx context.Context, f frame, body []byte) {
	b := append(beginFrame(len(body)), body...)
	if err := sealFrame(b, frame{typ: f.typ, flags: flagResponse, id: f.id}); err != nil {
		c.replyError(f, err)
		return
	}
	_ = c.send(b, ctx.Done(), time.Time{}) // fails only if the caller has given up or is gone
}

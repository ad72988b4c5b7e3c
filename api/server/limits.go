package server

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	// anonymousCalls bounds the health probes of a connection without a valid certificate.
	anonymousCalls = 8
	// anonymousRefusals bounds its refused calls; then it is closed.
	anonymousRefusals = 64
	// refusalTime bounds how long a refused unary call may take to send its request.
	refusalTime    = 2 * time.Second
	maxHeaderBytes = 64 << 10
)

func (c *connection) anonymous() bool {
	if c.secured == nil {
		return false
	}
	_, err := c.secured.Peer()
	return err != nil
}

// handshakeDone is called after the HTTP/2 preface. An anonymous connection stays under
// the limits of an unfinished handshake.
func (c *connection) handshakeDone() {
	if c.counted != nil && !c.anonymous() {
		c.counted.Establish()
	}
}

// countCall counts a call until its context ends, or refuses it.
func (c *connection) countCall(ctx context.Context) error {
	open, limit := &c.s.calls, c.s.opts.MaxCalls
	if c.anonymous() {
		open, limit = &c.probes, anonymousCalls
	}
	if limit == 0 {
		return nil
	}
	if open.Add(1) > int64(limit) {
		open.Add(-1)
		return &base.Error{Cause: base.ErrOverloaded, Ordinal: -1, RetryAfter: 100 * time.Millisecond,
			Hint: fmt.Sprintf("the limit of %d open calls and streams is reached; close some or retry after a pause", limit)}
	}
	context.AfterFunc(ctx, func() { open.Add(-1) })
	return nil
}

type refusalKey struct{}

// markRefused makes the first interceptor fail the call. An error of the tap itself would
// be quicker, but gRPC then keeps the call's context until a deadline that the client chose.
func (c *connection) markRefused(call context.Context, cause error) context.Context {
	if c.anonymous() && c.refusals.Add(1) > anonymousRefusals {
		_ = c.Close() // it may be closed already
	}
	ctx, cancel := context.WithTimeout(call, refusalTime)
	context.AfterFunc(call, cancel)
	return context.WithValue(ctx, refusalKey{}, apierr.ToStatus(cause).Err())
}

func refuseUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err, refused := ctx.Value(refusalKey{}).(error); refused {
		return nil, err
	}
	return handler(ctx, request)
}

func refuseStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err, refused := stream.Context().Value(refusalKey{}).(error); refused {
		return err
	}
	return handler(srv, stream)
}

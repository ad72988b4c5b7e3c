package server

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// forwardedResult is a WriteResult or a ReadResult.
type forwardedResult interface {
	proto.Message
	GetError() *keelstatepb.ErrorDetail
}

// forward sends a request for one shard to a node and fills in the result.
func (r *router) forward(ctx context.Context, to base.NodeID, method uint8, request proto.Message, result forwardedResult) error {
	body, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	if body, err = r.node.Forward(ctx, to, method, body); err != nil {
		return lostOnTheWay(to, err)
	}
	if err := proto.Unmarshal(body, result); err != nil {
		return fmt.Errorf("reading the answer of node %s: %w: %w", to, base.ErrInternal, err)
	}
	return apierr.FromDetail(result.GetError())
}

// lostOnTheWay gives a transport error its outcome. A connection may be closed for a
// reason that reads "not applied" although the request has already crossed it.
func lostOnTheWay(to base.NodeID, err error) error {
	for _, kept := range []error{base.ErrNotReady, base.ErrNotFounded, base.ErrUnsupported, base.ErrOverloaded, base.ErrTooLarge, base.ErrInternal} {
		if errors.Is(err, kept) && !errors.Is(err, base.ErrUnavailable) {
			return err
		}
	}
	return &base.Error{Cause: base.ErrUnavailable, Ordinal: -1, Hint: fmt.Sprintf("forwarding to node %s: %v", to, err)}
}

// serveForwarded is the cluster.ForwardHandler. The node that routed the request has
// authorized it. It is never forwarded again.
func (s *Server) serveForwarded(ctx context.Context, method uint8, body []byte) (reply []byte, err error) {
	serve := s.forwardedRead
	if method == transport.MethodForwardWrite {
		serve = s.forwardedWrite
	}
	err = s.guard("a forwarded request", func() (err error) {
		reply, err = serve(ctx, body)
		return err
	})
	return reply, err
}

func (s *Server) forwardedWrite(ctx context.Context, body []byte) ([]byte, error) {
	var w keelstatepb.WriteRequest
	if proto.Unmarshal(body, &w) != nil || w.GetRoute() {
		return nil, base.Invalid("request", "it is not a write to one shard")
	}
	result, err := (&stateService{s: s}).Write(ctx, &w)
	if err != nil {
		result = &keelstatepb.WriteResult{Error: apierr.ToDetail(err)}
	}
	return proto.Marshal(result)
}

func (s *Server) forwardedRead(ctx context.Context, body []byte) ([]byte, error) {
	var r keelstatepb.ReadRequest
	if proto.Unmarshal(body, &r) != nil {
		return nil, base.Invalid("request", "it is not a read of one shard")
	}
	c := s.newConnection(nil)
	defer c.answers.close()
	result, _, err := s.read(ctx, c, &r)
	if err != nil {
		result = &keelstatepb.ReadResult{Error: apierr.ToDetail(err)}
	}
	return proto.Marshal(result)
}

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// routedRead gathers the answers to one read, shard by shard.
type routedRead struct {
	*router
	request *keelstatepb.ReadRequest
	groups  []uint32                // by query
	result  *keelstatepb.ReadResult // an answer is nil until it is known
}

// routeRead is read for a routed request.
func (s *Server) routeRead(ctx context.Context, c *connection, request *keelstatepb.ReadRequest) (*keelstatepb.ReadResult, int, error) {
	r, err := s.newRoutedRead(ctx, request)
	if err != nil {
		return nil, 0, err
	}
	room := readRoom{of: &c.answers}
	defer room.release()
	size := 64
	for i, group := range r.groups {
		if r.result.Answers[i] != nil {
			continue
		}
		err := r.deliver(ctx, group, func(shard *meta.Shard, to base.NodeID) error {
			added, err := r.ask(ctx, shard, to)
			size += added
			return err
		})
		if err != nil {
			return nil, 0, err
		}
		if size > answerBytes {
			return nil, 0, &base.Error{Cause: base.ErrTooLarge, Field: "queries", Ordinal: -1,
				Hint: "the answers do not fit in one message; read fewer keys at once"}
		}
		if err := room.grow(size); err != nil {
			return nil, 0, err
		}
	}
	room.keep(size)
	return r.result, size, nil
}

func (s *Server) newRoutedRead(ctx context.Context, request *keelstatepb.ReadRequest) (*routedRead, error) {
	if request.GetShard()|request.GetEpoch() != 0 || request.GetReplica() != nil || request.GetWaitMs() != 0 {
		return nil, base.Invalid("route", "a routed read goes to the leaders of its keys; leave out shard, epoch, replica and wait_ms")
	}
	request.Route = false
	if _, err := readRequest(request); err != nil {
		return nil, err
	}
	keys := make([]stateKey, len(request.Queries))
	for i, q := range request.Queries {
		keys[i] = q
	}
	router, err := s.newRouter(ctx, 0, keys)
	if err != nil {
		return nil, err
	}
	r := &routedRead{router: router, request: request, groups: make([]uint32, len(keys)),
		result: &keelstatepb.ReadResult{Tag: request.GetTag(), Answers: make([]*keelstatepb.Answer, len(keys))}}
	for i, k := range keys {
		if r.groups[i], err = r.groupOf(k, "queries", i); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// ask reads the open queries of one shard and returns the size of their answers.
func (r *routedRead) ask(ctx context.Context, shard *meta.Shard, to base.NodeID) (int, error) {
	part := &keelstatepb.ReadRequest{Shard: uint64(shard.ID), Epoch: uint64(shard.Epoch),
		Incarnation:      cmp.Or(r.request.GetIncarnation(), uint64(r.view.Cluster().Incarnation)),
		MetadataRevision: max(r.request.GetMetadataRevision(), uint64(r.view.Revision()))}
	var asked []int
	for i, group := range r.groups {
		if r.result.Answers[i] == nil && holds(shard, group) {
			asked, part.Queries = append(asked, i), append(part.Queries, r.request.Queries[i])
		}
	}
	var got keelstatepb.ReadResult
	switch err := r.forward(ctx, to, transport.MethodForwardRead, part, &got); {
	case errors.Is(err, base.ErrUnavailable): // a read may always be repeated
		return 0, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, Hint: err.Error()}
	case err != nil:
		return 0, err
	case len(got.Answers) != len(asked):
		return 0, fmt.Errorf("node %s gave %d answers to %d queries: %w", to, len(got.Answers), len(asked), base.ErrInternal)
	}
	for n, i := range asked {
		if e := got.Answers[n].GetError(); e.GetHasOrdinal() {
			e.Ordinal = uint32(i)
		}
		r.result.Answers[i] = got.Answers[n]
	}
	if r.result.Token == nil || got.GetToken().GetBarrier() > r.result.Token.GetBarrier() {
		r.result.Token = got.GetToken()
	}
	return proto.Size(&got), nil
}

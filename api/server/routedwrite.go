package server

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// routeWrite completes w and sends it to the leader of its key's shard.
//
// Two rules make retries exactly-once without any state at this node. The write has
// one key, so its session record follows that key through every split and merge. And
// the session has one write open, so the write has no predecessor to wait for and its
// own number is the floor.
func (s *Server) routeWrite(ctx context.Context, w *keelstatepb.WriteRequest) (*keelstatepb.WriteResult, error) {
	if err := checkRoutedWrite(w); err != nil {
		return nil, err
	}
	w.Route, w.Atomic, w.Floor = false, true, w.GetSequence()
	var keys []stateKey
	for i, m := range w.Mutations {
		m.Ordinal = uint32(i)
		keys = append(keys, m)
	}
	for _, p := range w.Preconditions {
		keys = append(keys, p)
	}
	size := proto.Size(w) + 256*len(keys)
	writes := &s.connectionOf(ctx).writes
	if !writes.tryTake(size) {
		return nil, tooManyWrites()
	}
	defer writes.add(-size)

	states := keys
	if job := w.GetOwnership().GetJob(); job != 0 { // it is written too
		states = append(slices.Clip(keys), &keelstatepb.Mutation{State: job})
	}
	r, err := s.newRouter(ctx, base.SessionID(w.GetSession()), states)
	if err != nil {
		return nil, err
	}
	if !w.GetExactIncarnation() {
		w.Incarnation = cmp.Or(w.GetIncarnation(), uint64(r.view.Cluster().Incarnation))
	}
	w.MetadataRevision = max(w.GetMetadataRevision(), uint64(r.view.Revision()))
	if isWatermark(w.Mutations[0]) {
		return r.writeEverywhere(ctx, w)
	}
	group, err := r.commonGroup(keys, len(w.Mutations))
	if err != nil {
		return nil, err
	}
	result, _, err := r.write(ctx, group, w)
	return result, err
}

func isWatermark(m *keelstatepb.Mutation) bool {
	return m.GetOp() == keelstatepb.MutationOp_MUTATION_OP_WATERMARK
}

func checkRoutedWrite(w *keelstatepb.WriteRequest) error {
	switch {
	case w.GetShard()|w.GetEpoch()|w.GetPrevious()|w.GetFloor() != 0:
		return base.Invalid("route", "the node sets shard, epoch, previous and floor of a routed write; leave them out")
	case (w.GetSession() == 0) != (w.GetSequence() == 0):
		return base.Invalid("sequence", "give a session from Cluster/OpenSession and a sequence number from 1, or neither")
	case len(w.Mutations) == 0:
		return base.Invalid("mutations", "give at least one")
	case slices.ContainsFunc(w.Mutations, isWatermark) && (len(w.Mutations)+len(w.Preconditions) > 1 || w.GetSession() != 0):
		return base.Invalid("mutations", "send a watermark alone and without a session; repeating it does no harm")
	}
	return nil
}

// commonGroup returns the group of a write's only key; the mutations come first in keys.
// It also refuses keys that share a shard by chance, because a split would end that.
func (r *router) commonGroup(keys []stateKey, mutations int) (group uint32, err error) {
	for n, k := range keys {
		list, i := "mutations", n
		if n >= mutations {
			list, i = "preconditions", n-mutations
		}
		g, err := r.groupOf(k, list, i)
		if err != nil {
			return 0, err
		}
		if n > 0 && (g != group || !bytes.Equal(k.GetKey(), keys[0].GetKey())) {
			return 0, base.Invalid(fmt.Sprintf("%s[%d].key", list, i), "a routed write has one key, in any states and namespaces; send one write per key")
		}
		group = g
	}
	return group, nil
}

// write also returns the first key group after the shard that took the write.
func (r *router) write(ctx context.Context, group uint32, w *keelstatepb.WriteRequest) (result *keelstatepb.WriteResult, next uint32, err error) {
	result = &keelstatepb.WriteResult{}
	err = r.deliver(ctx, group, func(shard *meta.Shard, to base.NodeID) error {
		w.Shard, w.Epoch, next = uint64(shard.ID), uint64(shard.Epoch), uint32(shard.Hi)
		return r.forward(ctx, to, transport.MethodForwardWrite, w, result)
	})
	return result, next, err
}

// writeEverywhere walks the key groups, so that a split under way leaves no shard out.
func (r *router) writeEverywhere(ctx context.Context, w *keelstatepb.WriteRequest) (*keelstatepb.WriteResult, error) {
	token := &keelstatepb.Token{Incarnation: w.GetIncarnation()}
	for group := uint32(0); group < uint32(r.view.Cluster().KeyGroups); {
		result, next, err := r.write(ctx, group, w)
		if err != nil && group > 0 {
			return nil, &base.Error{Cause: base.ErrOutcomeUnknown, Ordinal: -1, Hint: "only some shards have the watermark; send it again: " + err.Error()}
		}
		if err != nil {
			return nil, err
		}
		group, token.Barrier = next, max(token.Barrier, result.GetToken().GetBarrier())
	}
	return &keelstatepb.WriteResult{Tag: w.GetTag(), Token: token}, nil
}

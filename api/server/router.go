package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	// routePatience is how long a node looks for a shard's leader. It covers an
	// election; after it the client had better try another node.
	routePatience = 3 * time.Second
	maxRoutePause = 100 * time.Millisecond
)

// forwarder is what a Backend also implements to serve routed requests.
type forwarder interface {
	RoutingView(ctx context.Context, latest bool) (*meta.View, error)
	LeaderHint(shard base.GroupID) base.NodeID
	Forward(ctx context.Context, to base.NodeID, method uint8, request []byte) ([]byte, error)
	ServeForwarded(cluster.ForwardHandler)
}

var _ forwarder = node{}

// stateKey is a mutation, a precondition or a query.
type stateKey interface {
	GetState() uint32
	GetKey() []byte
}

// router finds the shards and leaders for one routed request. Nothing outlives the
// request, so a retry may come through any node.
type router struct {
	node forwarder
	// view is the metadata when the request arrived. The request keeps its incarnation.
	view *meta.View
}

// newRouter catches up first if this node does not know the session or a state: the
// client may just have created it through another node.
func (s *Server) newRouter(ctx context.Context, session base.SessionID, keys []stateKey) (*router, error) {
	f, ok := s.backend.(forwarder)
	if !ok {
		return nil, fmt.Errorf("routing a request: %w", base.ErrUnsupported)
	}
	v, err := f.RoutingView(ctx, false)
	noSession := func() bool { return session != 0 && !v.SessionAlive(session) }
	noState := func(k stateKey) bool { return v.StateByID(k.GetState()) == nil }
	if err == nil && (noSession() || slices.ContainsFunc(keys, noState)) {
		v, err = f.RoutingView(ctx, true)
	}
	if err != nil {
		return nil, err
	}
	// A rollback ends all sessions in the step that changes the incarnation. So this
	// check keeps a retry from being applied again in the next incarnation.
	if noSession() {
		return nil, &base.Error{Cause: base.ErrSessionEnded, Field: "session", Ordinal: -1,
			Hint: fmt.Sprintf("session %d has ended; open a new one, and treat its unanswered write as unknown", session)}
	}
	if err := s.authorizeRouted(ctx, v.Revision(), keys); err != nil {
		return nil, err
	}
	return &router{node: f, view: v}, nil
}

// groupOf returns the key group of item i in a list of the request.
func (r *router) groupOf(k stateKey, list string, i int) (uint32, error) {
	d := r.view.StateByID(k.GetState())
	if d == nil {
		return 0, &base.Error{Cause: base.ErrUndeclared, Field: fmt.Sprintf("%s[%d].state", list, i), Ordinal: i,
			Hint: fmt.Sprintf("no state has id %d; Cluster/DeclareState and Cluster/ListStates return the ids", k.GetState())}
	}
	if g, field := namedGroup(k); field != "" {
		if m := r.view.Cluster().KeyGroups; uint64(g) >= uint64(m) {
			return 0, &base.Error{Cause: base.ErrInvalid, Field: fmt.Sprintf("%s[%d].%s", list, i, field), Ordinal: i, Hint: fmt.Sprintf("there are %d key groups", m)}
		}
		return g, nil
	}
	keyType, err := keygroup.ParseType(d.KeyType)
	if err != nil {
		return 0, err
	}
	hash, err := keygroup.HashCode(keyType, k.GetKey())
	if err != nil {
		return 0, &base.Error{Cause: base.ErrInvalid, Field: fmt.Sprintf("%s[%d].key", list, i), Ordinal: i, Hint: err.Error()}
	}
	return uint32(keygroup.GroupOf(hash, r.view.Cluster().KeyGroups)), nil
}

// namedGroup returns the key group that stands in place of a key, and its field if there is one.
func namedGroup(k stateKey) (group uint32, field string) {
	if m, ok := k.(*keelstatepb.Mutation); ok && m.KeyGroup != nil {
		return m.GetKeyGroup(), "key_group"
	}
	if q, ok := k.(*keelstatepb.Query); ok && q.KeyGroups != nil {
		return q.KeyGroups.GetLo(), "key_groups"
	}
	return 0, ""
}

func holds(s *meta.Shard, group uint32) bool { return uint32(s.Lo) <= group && group < uint32(s.Hi) }

// deliver calls send with the shard of a key group and its likely leader, until that
// was the right place. It repeats only what was certainly not applied, so the outcome
// of its error holds for all attempts.
func (r *router) deliver(ctx context.Context, group uint32, send func(*meta.Shard, base.NodeID) error) error {
	var hint base.NodeID
	for attempt, start := 0, time.Now(); ; attempt++ {
		shard, err := r.shardOf(ctx, group)
		if err != nil {
			return err
		}
		if hint == "" && attempt%2 == 0 { // in turn with the replicas: it may be stale
			hint = r.node.LeaderHint(shard.ID)
		}
		if hint == "" {
			hint = shard.Replicas[attempt/2%len(shard.Replicas)].Node
		}
		if err = send(shard, hint); !misdirected(err) || time.Since(start) > routePatience {
			return err
		}
		hint = asError(err).LeaderHint
		select {
		case <-ctx.Done():
			return err
		case <-time.After(min(time.Duration(attempt*attempt)*time.Millisecond, maxRoutePause)):
		}
	}
}

func (r *router) shardOf(ctx context.Context, group uint32) (*meta.Shard, error) {
	v, err := r.node.RoutingView(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, s := range v.Shards() {
		if holds(s, group) && len(s.Replicas) > 0 {
			return s, nil
		}
	}
	return nil, fmt.Errorf("no shard has key group %d yet: %w", group, base.ErrNotReady)
}

// misdirected says that another node, or a newer shard map, may do better. Back
// pressure is left to the client.
func misdirected(err error) bool {
	return err != nil && base.SentinelOf(err).Retryable && base.OutcomeOf(err) == base.OutcomeNotApplied &&
		!errors.Is(err, base.ErrOverloaded) && !errors.Is(err, base.ErrDiskFull)
}

func routedInStream() error {
	return base.Invalid("route", "streams do not route; use State/Write or State/Read")
}

package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// ForwardHandler answers an encoded request of a client. The method is
// transport.MethodForwardWrite or transport.MethodForwardRead.
type ForwardHandler func(ctx context.Context, method uint8, request []byte) ([]byte, error)

// ServeForwarded sets the handler of the requests that are forwarded to this node.
func (n *Node) ServeForwarded(h ForwardHandler) { n.forwarded.Store(&h) }

func (n *Node) handleForwarded() {
	for _, method := range []uint8{transport.MethodForwardWrite, transport.MethodForwardRead} {
		n.transport.Handle(method, func(ctx context.Context, _ base.NodeID, request []byte) ([]byte, error) {
			h := n.forwarded.Load()
			switch {
			case h == nil:
				return nil, fmt.Errorf("node %s does not serve clients yet: %w", n.opts.NodeID, base.ErrNotReady)
			case len(request) == 0:
				return nil, nil
			}
			return (*h)(ctx, method, request)
		})
	}
}

// Forward passes a client's request to the ForwardHandler of a node, which may be this one.
func (n *Node) Forward(ctx context.Context, to base.NodeID, method uint8, request []byte) ([]byte, error) {
	reply, err := n.transport.Forward(ctx, to, method, request)
	if errors.Is(err, base.ErrUnsupported) {
		return nil, &base.Error{Cause: base.ErrUnsupported, Field: "route", Ordinal: -1,
			Hint: fmt.Sprintf("node %s runs a release without routed requests; upgrade it", to)}
	}
	return reply, err
}

// Tunnels carries the connections that nodes relay for clients.
func (n *Node) Tunnels() transport.Tunnels { return n.transport.Tunnels() }

// LeaderHint returns the node that probably leads a shard, or "".
func (n *Node) LeaderHint(shard base.GroupID) base.NodeID { return n.leaderHint(shard) }

// RoutingView returns this node's copy of the metadata. With latest, it first catches
// up with the system group, which needs a quorum.
func (n *Node) RoutingView(ctx context.Context, latest bool) (*meta.View, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	var v *meta.View
	if latest {
		v, err = s.Sync(ctx)
	} else {
		v, err = s.View()
	}
	if err == nil && v.Cluster() == nil {
		return nil, fmt.Errorf("the node has no copy of the metadata yet: %w", base.ErrNotReady)
	}
	return v, err
}

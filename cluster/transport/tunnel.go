package transport

import (
	"context"
	"fmt"
	"net"

	"github.com/keelstate/keelstate/internal/base"
)

// Tunnels are connections between members that carry a client's own bytes after the handshake. The transport
// hands them over and neither counts nor closes them. They need cluster version 5.
type Tunnels struct{ t *Transport }

// Tunnels returns the transport's tunnels.
func (t *Transport) Tunnels() Tunnels { return Tunnels{t} }

// Serve sets who takes over the tunnels from other members. Until then they are closed.
func (s Tunnels) Serve(take func(net.Conn)) { s.t.takeTunnel.Store(&take) }

// Open opens a tunnel to a member.
func (s Tunnels) Open(ctx context.Context, node base.NodeID) (net.Conn, error) {
	c, err := s.t.connectWire(ctx, node, laneTunnel)
	if err != nil {
		return nil, err
	}
	if c.limited {
		c.close(base.ErrNotFounded)
		return nil, fmt.Errorf("opening a tunnel to node %s: %w", node, base.ErrNotFounded)
	}
	return c.nc, nil
}

// handOver passes an accepted tunnel on, and is false if nobody takes it.
func (t *Transport) handOver(nc net.Conn) bool {
	take := t.takeTunnel.Load()
	if take != nil {
		(*take)(nc)
	}
	return take != nil
}

package transport

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/internal/base"
)

// ErrNoHandshake is the result of an Inspect whose address accepts connections but does
// not speak this protocol.
var ErrNoHandshake = errors.New("no node handshake")

// Inspect returns who listens at addr, without judging it. If that is the given node and it
// belongs to no cluster, it also returns the answer to one call of MethodAdmission.
func (t *Transport) Inspect(ctx context.Context, node base.NodeID, addr string, msg []byte) (Identity, []byte, error) {
	nc, err := t.opts.Network.Dial(ctx, addr)
	if err != nil {
		return Identity{}, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = nc.Close() })
	var h hello
	if _, err = nc.Write(hello{lane: laneCall, target: node, id: t.Identity()}.encode()); err == nil {
		h, err = readHello(nc)
	}
	if err != nil {
		return Identity{}, nil, fmt.Errorf("%w: %w", ErrNoHandshake, err)
	}
	if h.id.Node != node || h.id.Cluster != "" {
		return h.id, nil, nil
	}
	answer, err := firstCall(ctx, nc, node, MethodAdmission, msg)
	return h.id, answer, err
}

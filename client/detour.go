package keel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/paths"
	"github.com/keelstate/keelstate/internal/net/relay"
)

// pathHost lets a paths.Finder use the client's connections. Wherever the client has an address, that may be
// the name of a detour.
type pathHost struct{ *Client }

func (h pathHost) Probe(ctx context.Context, path string) (string, error) {
	n, err := h.node(path)
	if err != nil {
		return "", err
	}
	t, err := keelstatepb.NewClusterClient(n.conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{})
	if !errors.Is(ctx.Err(), context.Canceled) {
		h.noteContact(path, err)
	}
	if err != nil {
		return "", errors.New(briefly(fromStatus(err)))
	}
	return t.GetAnsweredBy(), nil
}

func (h pathHost) Drop(path string) {
	h.mu.Lock()
	n := h.mu.nodes[path]
	h.mu.Unlock()
	if n != nil && n.conn.GetState() != connectivity.Ready {
		h.disconnect(n)
	}
}

func (h pathHost) Go(f func()) {
	if h.start() {
		go func() {
			defer h.wg.Done()
			f()
		}()
	}
}

func (h pathHost) Switched(to paths.Path, why error, detours int) {
	h.metrics.Detours(h.paths.Detours)
	switch {
	case to.Via != "" && detours == 1:
		h.notice(slog.LevelWarn, "detour", fmt.Sprintf("taking a detour through %s: node %s cannot be reached at "+
			"its advertised address %s (%v)", to.Via, to.Node, to.Address, why))
	case detours == 0:
		h.notice(slog.LevelInfo, "direct", "all nodes are reached at their advertised addresses again")
	}
}

// doubtPath has the path to a node checked after a failure that may be the path's. A zero Error is silence.
func (c *Client) doubtPath(node string, e *Error) {
	if e.Code == "" || noContact(e) || e.LeaderHint == node {
		c.paths.Suspect(node)
	}
}

// astray says that a read may have met another service at a node's address, so that a detour may still serve it.
func (c *Client) astray(node string, e *Error) bool {
	return errors.Is(e, ErrUnsupported) && c.paths.Unsettled(node)
}

// relayCredentials asks for a node before the handshake, so it works with any dialer.
type relayCredentials struct {
	credentials.TransportCredentials
	node string
}

func (r relayCredentials) Clone() credentials.TransportCredentials { return r }

func (r relayCredentials) ClientHandshake(ctx context.Context, authority string,
	nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := relay.Connect(ctx, nc, r.node); err != nil {
		return nil, nil, err
	}
	return r.TransportCredentials.ClientHandshake(ctx, authority, nc)
}

// relayDialer does the same below the caller's own credentials, which cannot be wrapped.
func (o *options) relayDialer(p paths.Path) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, _ string) (nc net.Conn, err error) {
		if socket, local := strings.CutPrefix(p.Via, "unix:"); o.dialer != nil {
			nc, err = o.dialer(ctx, p.Via)
		} else if local {
			nc, err = new(net.Dialer).DialContext(ctx, "unix", socket)
		} else {
			nc, err = new(net.Dialer).DialContext(ctx, "tcp", p.Via)
		}
		if err != nil {
			return nil, err
		}
		return nc, relay.Connect(ctx, nc, p.Node)
	})
}

// dialPath makes the connection of a path. Its authority is the node's address also on a detour, so TLS verifies
// the node and not the endpoint.
func (o *options) dialPath(p paths.Path, secure credentials.TransportCredentials,
	dial []grpc.DialOption) (*grpc.ClientConn, error) {
	target := p.Address
	if p.Via != "" && !o.credentials {
		target, secure = p.Via, relayCredentials{secure, p.Node}
		dial = append(dial, grpc.WithAuthority(p.Address))
	}
	if !o.credentials {
		dial = append(dial, grpc.WithTransportCredentials(secure))
	}
	if dial = append(dial, o.dial...); p.Via != "" && o.credentials {
		dial = append(dial, o.relayDialer(p))
	}
	return grpc.NewClient("passthrough:///"+target, dial...)
}

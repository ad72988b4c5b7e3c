package keel

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/scripted"
)

type deed = scripted.Deed

var normal = scripted.Normal

// fake is a scripted cluster in memory, for what the protocol suite cannot see or only this client has.
type fake struct {
	*scripted.Cluster
	t     *testing.T
	nodes []*fakeNode
}

type fakeNode struct {
	*scripted.Node
	listener *bufconn.Listener
}

// newFake starts a fake cluster; admin, if given, is the Admin service of every node.
func newFake(t *testing.T, nodes int, admin ...keelstatepb.AdminServer) *fake {
	var addresses []string
	for i := range nodes {
		addresses = append(addresses, fakeAddress(i))
	}
	f := &fake{Cluster: scripted.New(addresses...), t: t}
	for _, node := range f.Nodes {
		n := &fakeNode{node, bufconn.Listen(1 << 20)}
		for _, a := range admin {
			keelstatepb.RegisterAdminServer(n.Server, a)
		}
		f.nodes = append(f.nodes, n)
		n.Serve(n.listener)
	}
	t.Cleanup(func() {
		f.Stop()
		f.With(func() {
			if len(f.Violations) > 0 {
				t.Error(f.Violations)
			}
		})
	})
	return f
}

// client opens a client of the fake cluster with short pauses.
func (f *fake) client(opts ...Option) *Client {
	f.t.Helper()
	opts = append([]Option{WithBackoff(time.Millisecond, 10*time.Millisecond), WithRetryBudget(1, 1000), WithAttemptTimeout(2 * time.Second),
		WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
			for i, n := range f.nodes {
				if address == fakeAddress(i) {
					return n.listener.DialContext(ctx)
				}
			}
			return nil, fmt.Errorf("no node at %s", address)
		})}, opts...)
	c, err := Open(context.Background(), []string{fakeAddress(0)}, opts...)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { f.close(c) })
	return c
}

func (f *fake) close(c *Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := c.Close(ctx); err != nil {
		f.t.Errorf("closing: %v", err)
	}
}

// end closes a client and stops the nodes before the test ends.
func (f *fake) end(c *Client) {
	f.close(c)
	f.Stop()
}

func fakeAddress(i int) string { return fmt.Sprintf("node%d:1", i) }

// value declares the state that the tests write to.
func (f *fake) value(c *Client) *Value[string] {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	v, err := DeclareValue(ctx, c.Keyspace("k", String.Type()), "v", String)
	if err != nil {
		f.t.Fatal(err)
	}
	return v
}

func (f *fake) dialNone(context.Context, string) (net.Conn, error) {
	return nil, fmt.Errorf("no node answers here")
}

package relay

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/keelstate/keelstate/internal/net/connlimit"
)

// Wrap returns the connection that the node is to serve. Its first use waits for the client's first byte.
// If the client asks for another member, that use lasts as long as the tunnel, and then fails with io.EOF.
func (r *Relay) Wrap(nc *connlimit.Conn) net.Conn {
	c := &conn{Conn: nc}
	c.opened = sync.OnceValue(func() error {
		err := c.open(r)
		if refusal, ok := errors.AsType[*Refusal](err); ok {
			_, _ = io.WriteString(nc, refusal.encode()) // the connection ends anyway
			return io.EOF
		}
		return err
	})
	return c
}

type conn struct {
	*connlimit.Conn
	opened func() error // runs once, and sets the fields below
	input  io.Reader
	client atomic.Pointer[address] // if a member relays it
}

func (c *conn) open(r *Relay) error {
	first := make([]byte, 1)
	if _, err := io.ReadFull(c.Conn, first); err != nil {
		return err
	}
	c.input = io.MultiReader(bytes.NewReader(first), c.Conn)
	if first[0] != method[0] { // neither TLS nor HTTP/2 starts like that
		return nil
	}
	req, err := readRequest(c.input)
	if err != nil {
		return err
	}
	_, relayed := c.Conn.Conn.(fromMember)
	switch own := req.node == r.members.Self(); {
	case !own && relayed: // RL2
		return errMalformed
	case !own:
		if err := r.carry(c.Conn, req.node); err != nil {
			return err
		}
		return io.EOF
	case relayed: // RL3
		c.client.Store(new(address(req.client)))
	}
	_, err = io.WriteString(c.Conn, accepted)
	return err
}

func (c *conn) Read(p []byte) (int, error) {
	if err := c.opened(); err != nil {
		return 0, err
	}
	return c.input.Read(p)
}

func (c *conn) Write(p []byte) (int, error) {
	if err := c.opened(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// RemoteAddr is the client's, so that the audit log does not name the member in between.
func (c *conn) RemoteAddr() net.Addr {
	if client := c.client.Load(); client != nil {
		return *client
	}
	return c.Conn.RemoteAddr()
}

type address string

func (address) Network() string  { return "relay" }
func (a address) String() string { return string(a) }

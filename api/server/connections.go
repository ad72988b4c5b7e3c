package server

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/keelstate/keelstate/internal/net/certs"
	"github.com/keelstate/keelstate/internal/net/connlimit"
)

// connection is a client's connection and the memory that is held for it.
type connection struct {
	net.Conn
	s       *Server
	answers account // of Options.ReadBytes
	writes  account // of Options.WriteBytes
	inbox   inbox   // of Options.ReceiveBytes

	feeds feedAccount // a part of answers

	counted  *connlimit.Conn
	secured  *certs.Conn  // nil without TLS
	probes   atomic.Int64 // of anonymousCalls
	refusals atomic.Int64 // of anonymousRefusals

	// unsent counts the messages that gRPC has not written yet.
	unsent atomic.Int64
	// progress counts the bytes written since the last check for a stall.
	progress atomic.Int64
	// strikes counts the checks in a row that found too little progress.
	strikes int
}

// listener registers the connections that it accepts.
type listener struct {
	net.Listener
	s *Server
}

func (l listener) Accept() (net.Conn, error) {
	nc, err := l.s.gate.Accept(l.Listener)
	if err != nil {
		return nil, err
	}
	c := l.s.newConnection(nc)
	c.counted = nc
	if l.s.relay != nil {
		c.Conn = l.s.relay.Wrap(nc)
	}
	if store := l.s.opts.Certs; store != nil { // below the accounts, which count decrypted bytes
		c.secured = store.Accept(c.Conn, "h2")
		c.Conn = c.secured
	} else if len(l.s.opts.GRPC) > 0 {
		nc.Establish() // custom credentials may hide the end of the handshake
	}
	l.s.connections.Store(c, nil)
	return c, nil
}

func (s *Server) newConnection(nc net.Conn) *connection {
	c := &connection{Conn: nc, s: s, answers: account{of: &s.answers}, writes: account{of: &s.writes},
		inbox: inbox{turns: make(chan struct{}, unaryReceivers)}}
	c.feeds = feedAccount{share: account{of: &s.feeds}, all: &c.answers}
	return c
}

func (s *Server) eachConnection(yield func(*connection) bool) {
	s.connections.Range(func(c, _ any) bool { return yield(c.(*connection)) })
}

// connectionAddr leads from a call to its connection. The addresses are all that
// gRPC tells a handler about it.
type connectionAddr struct {
	net.Addr
	conn *connection
}

func (c *connection) LocalAddr() net.Addr { return connectionAddr{c.Conn.LocalAddr(), c} }

func (s *Server) connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.LocalAddr.(connectionAddr); ok {
			return a.conn
		}
	}
	return s.newConnection(nil) // custom credentials have replaced the address
}

func (c *connection) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.progress.Add(int64(n))
	return n, err
}

// Close also releases the connection's answers: gRPC drops the buffers of a
// closed connection without freeing them.
func (c *connection) Close() error {
	c.s.connections.Delete(c)
	c.answers.close()
	c.feeds.share.close()
	c.closeInbox()
	return c.Conn.Close()
}

// evict closes the connection, the only way to take buffers back from gRPC.
func (c *connection) evict(why string, bytes int) {
	c.s.metrics.evicted.Inc()
	c.s.logger.Warn("closing a client's connection to free memory", "peer", c.RemoteAddr().String(), "cause", why, "bytes", bytes)
	_ = c.Close() // it may be closed already
}

// A connection is stalled if it has answers to take and takes less than
// minProgress bytes in each of stallChecks parts of Options.StallTimeout.
const (
	minProgress = 128 << 10
	stallChecks = 4
)

// messageDone notes that gRPC no longer holds a message.
func (c *connection) messageDone() {
	if c.unsent.Add(-1) == 0 {
		c.progress.Add(minProgress) // the client has taken all there was
	}
}

// watchStalls runs until the server drains or stops.
func (s *Server) watchStalls() {
	for {
		select {
		case <-s.draining:
			return
		case <-time.After(s.opts.StallTimeout / stallChecks):
			s.evictStalled()
		}
	}
}

// evictStalled closes the stalled connections if they hold memory that is needed.
func (s *Server) evictStalled() {
	var stalled []*connection
	held, heldOfFeeds := 0, 0
	for c := range s.eachConnection {
		if c.progress.Swap(0) >= minProgress || c.unsent.Load() == 0 {
			c.strikes = 0
		} else if c.strikes++; c.strikes >= stallChecks {
			stalled = append(stalled, c)
			held += c.answers.bytes()
			heldOfFeeds += c.feeds.share.bytes()
		}
	}
	all, feeds := s.answers.needsBack(held), s.feeds.needsBack(heldOfFeeds)
	for _, c := range stalled {
		if all || feeds && c.feeds.share.bytes() > 0 {
			c.evict("the client does not read its answers", c.answers.bytes())
		}
	}
}

// needsBack says whether the bytes that stalled connections hold keep others waiting.
func (b *budget) needsBack(held int) bool {
	need := b.unmet()
	return need > 0 && held > min(b.limit/4, b.limit-need)
}

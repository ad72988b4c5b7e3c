package connlimit

import (
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Limits are the bounds of one port. All must be positive.
type Limits struct {
	// Open bounds all connections. Further ones are closed at once.
	Open int
	// Pending bounds the connections that are not established.
	Pending int
	// PendingTime and PendingBytes bound the life and the input of each of those.
	PendingTime  time.Duration
	PendingBytes int64
}

// Default returns the limits of a port that takes so many connections.
func Default(open int) Limits {
	return Limits{Open: open, Pending: 256, PendingTime: 10 * time.Second, PendingBytes: 128 << 10}
}

// Gate counts the connections of one port.
type Gate struct {
	limits Limits
	log    *slog.Logger

	mu      sync.Mutex
	open    int
	pending []*Conn // oldest first
	warned  time.Time
}

// New returns a gate that logs a reached limit at most once a minute.
func New(l Limits, log *slog.Logger) *Gate { return &Gate{limits: l, log: log} }

// Limits returns the bounds of the port.
func (g *Gate) Limits() Limits { return g.limits }

// Accept returns the listener's next connection for which there is room.
func (g *Gate) Accept(l net.Listener) (*Conn, error) {
	for {
		nc, err := l.Accept()
		if err != nil {
			return nil, err
		}
		if c := g.Admit(nc); c != nil {
			return c, nil
		}
	}
}

// Admit counts a new connection. If there is no room, it closes it and returns nil.
func (g *Gate) Admit(nc net.Conn) *Conn {
	var c *Conn
	var excess net.Conn
	g.mu.Lock()
	if n := len(g.pending); n >= g.limits.Pending || n > 0 && g.open >= g.limits.Open {
		excess = g.pending[0]
		g.pending[0].releaseLocked()
	}
	if g.open < g.limits.Open {
		c = &Conn{Conn: nc, gate: g}
		c.timer = time.AfterFunc(g.limits.PendingTime, func() { _ = c.Close() })
		g.open++
		g.pending = append(g.pending, c)
	} else {
		excess = nc
	}
	warn := excess != nil && time.Since(g.warned) > time.Minute
	if warn {
		g.warned = time.Now()
	}
	g.mu.Unlock()
	if warn {
		g.log.Warn("too many connections or unfinished handshakes; closing some", "address", nc.LocalAddr().String(),
			"remote", excess.RemoteAddr().String(), "max_connections", g.limits.Open, "max_handshakes", g.limits.Pending)
	}
	if excess != nil {
		_ = excess.Close()
	}
	return c
}

// Conn is a counted connection.
type Conn struct {
	net.Conn
	gate        *Gate
	timer       *time.Timer
	established atomic.Bool
	received    atomic.Int64 // while pending
	released    bool         // guarded by the gate
}

// Establish lifts the limits of a pending connection. It may be called again.
func (c *Conn) Establish() {
	if c.established.Swap(true) {
		return
	}
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	c.leavePendingLocked()
}

func (c *Conn) leavePendingLocked() {
	c.timer.Stop()
	c.gate.pending = slices.DeleteFunc(c.gate.pending, func(other *Conn) bool { return other == c })
}

func (c *Conn) releaseLocked() {
	if !c.released {
		c.released = true
		c.gate.open--
		c.leavePendingLocked()
	}
}

func (c *Conn) Read(p []byte) (int, error) {
	if c.established.Load() {
		return c.Conn.Read(p)
	}
	left := c.gate.limits.PendingBytes - c.received.Load()
	if left <= 0 {
		return 0, errors.Join(errors.New("the peer sent too much before completing its handshake"), c.Close())
	}
	n, err := c.Conn.Read(p[:min(int64(len(p)), left)])
	c.received.Add(int64(n))
	return n, err
}

// Release frees the connection's place, and leaves it open.
func (c *Conn) Release() {
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	c.releaseLocked()
}

// Close closes the connection and frees its place.
func (c *Conn) Close() error {
	c.Release()
	return c.Conn.Close()
}

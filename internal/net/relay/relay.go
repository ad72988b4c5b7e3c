package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/internal/net/connlimit"
)

const (
	// maxDials keeps clients from filling a member's room for handshakes, which Raft needs.
	maxDials = 32
	dialTime = 2 * time.Second
	// stallTime ends a tunnel of which one side does not read. It would not notice that the other has left.
	stallTime   = 30 * time.Second
	bufferBytes = 32 << 10
)

// Members is how a node reaches the others.
type Members interface {
	// Self is this node's id.
	Self() string
	// Dial opens a connection that arrives at Deliver of the node's Relay. A client is told the error only
	// if it is a Refusal.
	Dial(ctx context.Context, node string) (net.Conn, error)
}

// Relay serves the requests for other members on one node. As a net.Listener it yields the connections that
// other members relay to this one.
type Relay struct {
	members Members
	gate    *connlimit.Gate
	log     *slog.Logger
	ctx     context.Context // ends at Close
	cancel  context.CancelFunc
	arrived chan net.Conn

	mu      sync.Mutex
	tunnels []*tunnel      // oldest first
	dials   map[string]int // under way, by node
	warned  time.Time
}

// New returns the relay of the port that has this gate. Both connections of a tunnel count there, and all
// tunnels take at most half of its room.
func New(members Members, gate *connlimit.Gate, log *slog.Logger) *Relay {
	r := &Relay{members: members, gate: gate, log: log,
		dials: map[string]int{}, arrived: make(chan net.Conn)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Open counts the connections that this node relays to others.
func (r *Relay) Open() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.tunnels)
}

// Deliver takes over a connection from a member's Dial.
func (r *Relay) Deliver(nc net.Conn) {
	select {
	case r.arrived <- fromMember{nc}:
	case <-r.ctx.Done():
		_ = nc.Close()
	}
}

type fromMember struct{ net.Conn }

// Accept returns the next delivered connection. Admit and Wrap it like a client's.
func (r *Relay) Accept() (net.Conn, error) {
	select {
	case nc := <-r.arrived:
		return nc, nil
	case <-r.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (r *Relay) Addr() net.Addr { return address("members") }

// Close cuts the tunnels to other members, and ends Accept.
func (r *Relay) Close() error {
	r.cancel()
	return nil
}

type tunnel struct {
	begun time.Time
	cut   context.CancelFunc
}

// carry connects a client to a member until either leaves. It fails only if the client has no answer yet.
func (r *Relay) carry(client *connlimit.Conn, node string) error {
	ctx, cut := context.WithCancel(r.ctx)
	defer cut()
	t := &tunnel{begun: time.Now(), cut: cut}
	member, err := r.dial(ctx, request{node, client.RemoteAddr().String()})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = member.Close() })
	if !r.add(t) {
		return errFull
	}
	defer r.remove(t)
	context.AfterFunc(ctx, func() { _ = client.Close() })
	client.Establish() // the member applies the limits of an unfinished handshake
	if _, err := io.WriteString(client, accepted); err != nil || client.SetDeadline(time.Time{}) != nil {
		return nil
	}
	var back sync.WaitGroup
	back.Go(func() { t.pump(client, member) })
	t.pump(member, client)
	back.Wait()
	return nil
}

var errFull = &Refusal{Busy, "the node relays too many connections; use more endpoints, or raise --max-connections"}

func (r *Relay) dial(ctx context.Context, req request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	defer r.countDial(req.node, -1)
	if r.countDial(req.node, 1) > maxDials {
		return nil, &Refusal{Busy, "too many clients wait for that node; try again"}
	}
	nc, err := r.members.Dial(ctx, req.node)
	if err == nil {
		err = req.send(ctx, nc)
	}
	if _, told := errors.AsType[*Refusal](err); err != nil && !told {
		r.log.Debug("relaying a client failed", "to", req.node, "client", req.client, "error", err)
		err = &Refusal{Unreachable, fmt.Sprintf("node %s cannot reach node %s", r.members.Self(), req.node)}
	}
	if err != nil {
		return nil, err
	}
	counted := r.gate.Admit(nc)
	if counted == nil {
		return nil, errFull
	}
	counted.Establish()
	return counted, nil
}

func (r *Relay) countDial(node string, change int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dials[node] += change; r.dials[node] == 0 {
		delete(r.dials, node)
	}
	return r.dials[node]
}

// add counts a tunnel. A member closes that of an anonymous caller after the time for a handshake. So at the
// limit a younger one gives way, and such callers cannot keep the others out.
func (r *Relay) add(t *tunnel) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if limits := r.gate.Limits(); len(r.tunnels) >= limits.Open/4 {
		if time.Since(r.warned) > time.Minute { // a client that gives way learns no reason
			r.warned = time.Now()
			r.log.Warn(errFull.Text, "relayed", len(r.tunnels), "max_connections", limits.Open)
		}
		i := slices.IndexFunc(r.tunnels, func(t *tunnel) bool { return time.Since(t.begun) < limits.PendingTime })
		if i < 0 {
			return false
		}
		r.tunnels[i].cut()
		r.tunnels = slices.Delete(r.tunnels, i, i+1)
	}
	r.tunnels = append(r.tunnels, t)
	return true
}

func (r *Relay) remove(t *tunnel) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tunnels = slices.DeleteFunc(r.tunnels, func(other *tunnel) bool { return other == t })
}

// pump copies one direction, and then cuts both.
func (t *tunnel) pump(to, from net.Conn) {
	defer t.cut()
	buffer := make([]byte, bufferBytes)
	for {
		n, readErr := from.Read(buffer)
		if to.SetWriteDeadline(time.Now().Add(stallTime)) != nil || n == 0 && readErr != nil {
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
	}
}

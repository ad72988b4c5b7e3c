package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// MethodIntroduce is the first call on a connection between two members. It carries
// what the frozen hello has no room for. A build that does not know it answers
// base.ErrUnsupported, and sends none. File streams go without it: their bytes are
// checked against a manifest.
const MethodIntroduce uint8 = 15

// introduceDials is the time for an introduction, in units of DialTimeout: it
// includes an fsync at the peer.
const introduceDials = 2

// ErrSameDisk is the result of a Probe that reached a process with this node's own
// identity.
var ErrSameDisk = errors.New("another process runs on a copy of this data directory")

// Introducer decides which process may speak for a node. A boot names one process;
// it is empty for a peer that does not introduce itself, whose message is nil.
type Introducer interface {
	// Introduction is the message that a dialer sends.
	Introduction() ([]byte, error)
	// Answer judges the message of a dialer. The answer is sent also with an error,
	// which closes the connection after it.
	Answer(ctx context.Context, from base.NodeID, msg []byte) (answer []byte, boot string, err error)
	// Accept judges the answer of a listener.
	Accept(ctx context.Context, from base.NodeID, answer []byte) (boot string, err error)
	// Current reports whether a boot may still speak for its node. It must not block.
	Current(node base.NodeID, boot string) bool
}

func (t *Transport) introduces(c *wireConn) bool {
	return t.opts.Introducer != nil && !c.limited && c.lane != laneBulk && c.lane != laneTunnel
}

// connectAny tries the addresses of a node in turn: the likeliest may be that of a
// clone. The error is that of the first.
func (t *Transport) connectAny(ctx context.Context, node base.NodeID, first string, l lane) (*wireConn, error) {
	c, err := t.connectIntroduced(ctx, node, first, l)
	if err == nil || t.opts.OtherAddrs == nil {
		return c, err
	}
	tried := map[string]bool{first: true}
	for _, addr := range t.opts.OtherAddrs(node) {
		if tried[addr] || ctx.Err() != nil {
			continue
		}
		tried[addr] = true
		if c, err := t.connectIntroduced(ctx, node, addr, l); err == nil {
			return c, nil
		}
	}
	return nil, err
}

func (t *Transport) connectIntroduced(ctx context.Context, node base.NodeID, addr string, l lane) (*wireConn, error) {
	c, err := t.connectAt(ctx, node, addr, l)
	if err != nil || !t.introduces(c) {
		return c, err
	}
	if err := t.introduce(c); err != nil {
		c.close(err)
		return nil, fmt.Errorf("connecting to node %s at %s: %w", node, addr, err)
	}
	return c, nil
}

// introduce runs the dialer's half of the introduction.
func (t *Transport) introduce(c *wireConn) error {
	ctx, cancel := context.WithTimeout(t.ctx, introduceDials*t.opts.DialTimeout)
	defer cancel()
	msg, err := t.opts.Introducer.Introduction()
	if err != nil {
		return err
	}
	answer, err := firstCall(ctx, c.nc, c.peer.Node, MethodIntroduce, msg)
	if err != nil {
		return err
	}
	boot, err := t.opts.Introducer.Accept(ctx, c.peer.Node, answer)
	c.boot.Store(&boot)
	return err
}

// firstCall calls a method on a connection that has no goroutines yet. The
// answer is nil if the peer does not know the method.
func firstCall(ctx context.Context, nc net.Conn, node base.NodeID, method uint8, msg []byte) ([]byte, error) {
	b := putBytes32(putU64(append(beginFrame(len(msg)+16), method), 0), msg)
	if err := sealFrame(b, frame{typ: typeCall}); err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	var f frame
	_, err := nc.Write(b)
	if err == nil {
		f, err = readFrame(bufio.NewReader(nc)) // a listener sends nothing unasked
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("introducing this node: %w: %w", base.ErrUnavailable, err)
	}
	if f.flags&flagError == 0 {
		return f.body, nil
	}
	if err := decodeError(f.body, node); !errors.Is(err, base.ErrUnsupported) {
		return nil, err
	}
	return nil, nil
}

// serveFirst runs the listener's half of the introduction on a connection's first
// frame, and reports whether the connection may be served.
func (c *serverConn) serveFirst(f frame) bool {
	var msg []byte
	if r := (wireReader{b: f.body}); f.typ == typeCall && r.u8() == MethodIntroduce {
		r.u64() // the call's deadline
		if msg = r.bytes32(); r.finish("an introduction") != nil {
			return false
		}
	}
	answer, boot, err := c.t.opts.Introducer.Answer(c.ctx, c.peer.Node, msg)
	if err == nil {
		c.boot.Store(&boot)
	}
	if answer != nil {
		// Not through the queue, which closing the connection would discard.
		b := append(beginFrame(len(answer)), answer...)
		if sealFrame(b, frame{typ: typeCall, flags: flagResponse, id: f.id}) != nil || c.writeNow(b) != nil {
			return false
		}
	}
	if errors.Is(err, base.ErrIdentity) {
		c.t.metrics.refused(err)
		c.t.refusalLog.warn(string(c.peer.Node), "node connection refused", "peer", c.peer.Node, "remote", c.nc.RemoteAddr().String(), "err", err)
	}
	if err != nil || c.t.superseded(c.wireConn) {
		return false
	}
	if msg == nil {
		c.dispatch(f)
	}
	return true
}

func (c *serverConn) writeNow(b []byte) error {
	if err := c.nc.SetWriteDeadline(time.Now().Add(introduceDials * c.t.opts.DialTimeout)); err != nil {
		return err
	}
	_, err := c.nc.Write(b)
	return errors.Join(err, c.nc.SetWriteDeadline(time.Time{}))
}

// superseded closes a connection whose process may no longer speak for its node.
// Every connection is checked once it is registered and has its boot, so none slips
// between its introduction and DropSuperseded.
func (t *Transport) superseded(c *wireConn) bool {
	boot := c.boot.Load()
	if boot == nil || t.opts.Introducer.Current(c.peer.Node, *boot) {
		return false
	}
	c.close(fmt.Errorf("the process of node %s was replaced: %w", c.peer.Node, base.ErrUnavailable))
	return true
}

// DropSuperseded closes the connections whose boot is no longer current.
func (t *Transport) DropSuperseded() {
	for _, c := range t.openConns() {
		t.superseded(c)
	}
}

// LiveBoots lists the boot of each connection with a node that still carries
// traffic. That of a dead machine drops out after three ping intervals.
func (t *Transport) LiveBoots(node base.NodeID) []string {
	var boots []string
	for _, c := range t.openConns() {
		if boot := c.boot.Load(); boot != nil && c.peer.Node == node && c.silence() <= 3*t.opts.PingInterval {
			boots = append(boots, *boot)
		}
	}
	return boots
}

// Probe sends one introduction to the node at addr and returns its answer, nil if
// its build knows none. It needs no Start, and leaves no connection.
func (t *Transport) Probe(ctx context.Context, node base.NodeID, addr string, msg []byte) ([]byte, error) {
	dialing, dialed := context.WithTimeout(ctx, t.opts.DialTimeout)
	defer dialed()
	nc, err := t.opts.Network.Dial(dialing, addr)
	if err != nil {
		return nil, fmt.Errorf("probing node %s: %w: %w", node, base.ErrUnavailable, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = nc.Close() })
	peer, restricted, err := t.greet(nc, node, laneCall)
	switch {
	case peer == t.Identity():
		return nil, fmt.Errorf("%w, at %s", ErrSameDisk, addr)
	case err != nil:
		return nil, err
	case restricted:
		return nil, fmt.Errorf("probing node %s: %w", node, base.ErrNotFounded)
	}
	return firstCall(ctx, nc, node, MethodIntroduce, msg)
}

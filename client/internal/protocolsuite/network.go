package main

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/internal/net/connlimit"
	"github.com/keelstate/keelstate/internal/net/relay"
)

const nodeCount = 3

// network is a scripted cluster on loopback. Its nodes relay like real ones.
type network struct {
	*scripted.Cluster
	addresses []string
	relayed   atomic.Int64 // bytes that nodes have passed on to others
	ctx       context.Context
	cancel    context.CancelFunc
}

func newNetwork() (*network, error) {
	n := &network{}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	var ports []net.Listener
	for range nodeCount {
		l, err := n.listen()
		if err != nil {
			n.cancel()
			return nil, err
		}
		ports, n.addresses = append(ports, l), append(n.addresses, l.Addr().String())
	}
	n.Cluster = scripted.New(n.addresses...)
	for i, l := range ports {
		n.serve(i, l)
	}
	return n, nil
}

func (n *network) close() {
	n.cancel()
	n.Stop()
}

func (n *network) listen() (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		context.AfterFunc(n.ctx, func() { _ = l.Close() })
	}
	return l, err
}

// serve lets a node serve one more port.
func (n *network) serve(node int, l net.Listener) {
	log := slog.New(slog.DiscardHandler)
	p := &port{Listener: l, network: n, node: node, gate: connlimit.New(connlimit.Default(1000), log)}
	p.relay = relay.New(p, p.gate, log)
	n.Nodes[node].Serve(p)
}

// port is a node's listener.
type port struct {
	net.Listener
	network *network
	node    int
	gate    *connlimit.Gate
	relay   *relay.Relay
}

func (p *port) Accept() (net.Conn, error) {
	nc, err := p.gate.Accept(p.Listener)
	if err != nil {
		return nil, err
	}
	nc.Establish()
	context.AfterFunc(p.network.ctx, func() { _ = nc.Close() })
	return p.relay.Wrap(nc), nil
}

func (p *port) Self() string { return scripted.NodeID(p.node) }

func (p *port) Dial(ctx context.Context, node string) (net.Conn, error) {
	for i, address := range p.network.addresses {
		if node == scripted.NodeID(i) {
			nc, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			return counted{nc, &p.network.relayed}, err
		}
	}
	return nil, &relay.Refusal{Code: relay.NoMember, Text: "the cluster has no such node"}
}

type counted struct {
	net.Conn
	written *atomic.Int64
}

func (c counted) Write(p []byte) (int, error) {
	c.written.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// door is a port that closes every connection until it is opened. Nobody else can take its address meanwhile.
type door struct {
	net.Listener
	opened atomic.Bool
}

func (d *door) Accept() (net.Conn, error) {
	for {
		nc, err := d.Listener.Accept()
		if err != nil || d.opened.Load() {
			return nc, err
		}
		_ = nc.Close()
	}
}

// halfDown is a port that closes every second connection.
type halfDown struct{ net.Listener }

func (h halfDown) Accept() (net.Conn, error) {
	if nc, err := h.Listener.Accept(); err == nil {
		_ = nc.Close()
	}
	return h.Listener.Accept()
}

// balance lets the nodes take the connections of a port in turn.
func (n *network) balance(l net.Listener) {
	turns := make([]chan struct{}, nodeCount)
	for i := range turns {
		turns[i] = make(chan struct{}, 1)
	}
	turns[0] <- struct{}{}
	for i := range turns {
		n.serve(i, share{l, turns[i], turns[(i+1)%nodeCount], n.ctx.Done()})
	}
}

type share struct {
	net.Listener
	turn, next chan struct{}
	closed     <-chan struct{}
}

func (s share) Accept() (net.Conn, error) {
	select {
	case <-s.turn:
		defer func() { s.next <- struct{}{} }()
		return s.Listener.Accept()
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

package procs

import (
	"context"
	"io"
	"net"
	"sync"
)

// Hide makes a node advertise a gRPC address where nothing listens, from its next start, as a container's
// address is to its host. The node still serves on GRPC. Hide returns the advertised address.
func (n *Node) Hide() (string, error) {
	dead, err := FreeAddrs(1)
	if err != nil {
		return "", err
	}
	n.Flags = append(n.Flags, "--advertise-grpc-addr", dead[0])
	return dead[0], nil
}

// Forwarder is a TCP port that leads to others. With one target it is a forwarded port. With several it is a
// load balancer, which takes those that accept in turn. With none it accepts connections and stays silent.
type Forwarder struct {
	// Addr is where it listens.
	Addr string

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Forward starts a Forwarder on an address, such as "127.0.0.1:0". Call Close at the end.
func Forward(listen string, targets ...string) (*Forwarder, error) {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	f := &Forwarder{Addr: l.Addr().String(), stop: stop}
	f.closeAtEnd(ctx, l)
	f.running.Go(func() {
		for turn := 0; ; turn++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			f.running.Go(func() { f.serve(ctx, client, targets, turn) })
		}
	})
	return f, nil
}

// Close closes the port and its connections.
func (f *Forwarder) Close() {
	f.stop()
	f.running.Wait()
}

func (f *Forwarder) closeAtEnd(ctx context.Context, c io.Closer) {
	f.running.Go(func() {
		<-ctx.Done()
		_ = c.Close()
	})
}

func (f *Forwarder) serve(ctx context.Context, client net.Conn, targets []string, turn int) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	f.closeAtEnd(ctx, client)
	pump := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // either side may break the connection
		end()
	}
	if len(targets) == 0 {
		pump(io.Discard, client)
	}
	for i := range targets {
		if server, err := new(net.Dialer).DialContext(ctx, "tcp", targets[(turn+i)%len(targets)]); err == nil {
			f.closeAtEnd(ctx, server)
			f.running.Go(func() { pump(client, server) })
			pump(server, client)
			return
		}
	}
}

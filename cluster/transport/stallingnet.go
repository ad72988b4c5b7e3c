package transport

import (
	"context"
	"net"

	"github.com/keelstate/keelstate/internal/failpoint"
)

// stallingNetwork is used by builds with failpoints. A stall at its failpoint cuts the node
// off from its peers. What was held back arrives afterwards, as with TCP after a partition.
type stallingNetwork struct{ Network }

func (n stallingNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	return stallingListener{l}, err
}

func (n stallingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	return stallingConn{c}, err
}

type stallingListener struct{ net.Listener }

func (l stallingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return stallingConn{c}, err
}

type stallingConn struct{ net.Conn }

func (c stallingConn) Read(p []byte) (int, error) {
	defer passTraffic()
	return c.Conn.Read(p)
}

func (c stallingConn) Write(p []byte) (int, error) {
	passTraffic()
	return c.Conn.Write(p)
}

func passTraffic() { failpoint.Hit("cluster.transport.traffic") }

func withFailpoint(n Network) Network {
	if failpoint.Enabled {
		return stallingNetwork{n}
	}
	return n
}

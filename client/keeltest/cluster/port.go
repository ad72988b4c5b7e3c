package cluster

import (
	"net"
	"testing"
)

// listen opens a free port, and keeps one connection to it until the test ends. The kernel then gives the port to
// nobody else while its node is stopped, so clients are refused there instead of reaching the cluster of another test.
func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("listening: %v", err)
	}
	keep := func(conn net.Conn, err error) {
		if err != nil {
			t.Fatalf("reserving %s: %v", l.Addr(), err)
		}
		t.Cleanup(func() { _ = conn.Close() }) // it carries no data
	}
	keep(net.Dial("tcp", l.Addr().String()))
	keep(l.Accept())
	return l
}

package cluster

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestThePortOfAStoppedNodeStaysReserved(t *testing.T) {
	t.Parallel()
	stopped, other := listen(t), listen(t)
	defer func() { _ = other.Close() }()
	if err := stopped.Close(); err != nil {
		t.Fatal(err)
	}
	taker := net.Dialer{LocalAddr: stopped.Addr()}
	if _, err := taker.Dial("tcp", other.Addr().String()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("taking the port: %v", err)
	}
	again, err := net.Listen("tcp", stopped.Addr().String())
	if err != nil {
		t.Fatalf("the node cannot start again: %v", err)
	}
	defer func() { _ = again.Close() }()
}

package mixed

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

// freezer holds back what a worker sends, as if its process were paused, and delivers it late.
type freezer struct{ until atomic.Int64 }

func (f *freezer) freeze(d time.Duration) { f.until.Store(time.Now().Add(d).UnixNano()) }

func (f *freezer) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return frozenConn{conn, f}, nil
}

type frozenConn struct {
	net.Conn
	*freezer
}

func (c frozenConn) Write(b []byte) (int, error) {
	if left := time.Until(time.Unix(0, c.until.Load())); left > 0 {
		<-time.After(left)
	}
	return c.Conn.Write(b)
}

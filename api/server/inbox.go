package server

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/keelstate/keelstate/engine/state"
)

const (
	// streamWindow is what a client may send on a call ahead of its handler. gRPC
	// widens the window for a larger message once the handler asks for it.
	streamWindow = 512 << 10
	// unaryReceivers bounds the unary requests that one connection uploads at once.
	unaryReceivers = 4
	// framingBytes is more than the headers and control frames around a message.
	framingBytes = 512
)

// inbox estimates what gRPC has read from a connection and not yet passed to a
// handler. gRPC bounds that per call only and does not report it. The estimate
// errs on the low side, so that it does not creep up on a long-lived connection.
type inbox struct {
	turns chan struct{} // one value per unary request being received

	mu     sync.Mutex
	bytes  int
	closed bool
}

// addReceived changes the connection's estimate and returns it.
func (c *connection) addReceived(n int) int {
	c.inbox.mu.Lock()
	defer c.inbox.mu.Unlock()
	if !c.inbox.closed {
		n = max(n, -c.inbox.bytes)
		c.inbox.bytes += n
		c.s.received.Add(int64(n))
	}
	return c.inbox.bytes
}

func (c *connection) closeInbox() {
	c.inbox.mu.Lock()
	defer c.inbox.mu.Unlock()
	c.s.received.Add(int64(-c.inbox.bytes))
	c.inbox.bytes, c.inbox.closed = 0, true
}

func (c *connection) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > framingBytes {
		c.addReceived(n)
		if c.s.received.Load() > int64(c.s.opts.ReceiveBytes) {
			c.s.evictLargestInbox()
		}
	}
	return n, err
}

// evictLargestInbox makes room. To stop reading would not: incomplete messages
// leave memory only when their rest has been read.
func (s *Server) evictLargestInbox() {
	var largest *connection
	most := 0
	for c := range s.eachConnection {
		if n := c.addReceived(0); n > most {
			largest, most = c, n
		}
	}
	if largest != nil {
		largest.evict("too many requests are partly received", most)
	}
}

// inboxStats is the stats.Handler that sees messages leave gRPC's buffers.
type inboxStats struct{ s *Server }

func (inboxStats) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (inboxStats) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }

func (h inboxStats) HandleConn(ctx context.Context, event stats.ConnStats) {
	if _, ok := event.(*stats.ConnBegin); ok {
		h.s.connectionOf(ctx).handshakeDone()
	}
}

func (h inboxStats) HandleRPC(ctx context.Context, event stats.RPCStats) {
	gone := 0
	switch e := event.(type) {
	case *stats.InHeader:
		gone = e.WireLength
	case *stats.InPayload:
		gone = e.WireLength + e.WireLength/64 + framingBytes
	case *stats.End:
		if e.Error != nil { // gRPC drops what the call had not read
			gone = state.MaxMessageBytes + streamWindow
		}
	}
	if gone > 0 {
		h.s.connectionOf(ctx).addReceived(-gone)
	}
}

// receivingInTurns makes a service's unary calls take turns to receive their
// requests. Otherwise a client's large requests all arrive interleaved, and all
// are in memory before the first is complete.
func (s *Server) receivingInTurns(service grpc.ServiceDesc) *grpc.ServiceDesc {
	service.Methods = slices.Clone(service.Methods)
	for i, m := range service.Methods {
		service.Methods[i].Handler = func(srv any, ctx context.Context, receive func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			return m.Handler(srv, ctx, func(request any) error {
				turns := s.connectionOf(ctx).inbox.turns
				select {
				case turns <- struct{}{}:
					defer func() { <-turns }()
					return receive(request)
				case <-ctx.Done():
					return status.FromContextError(ctx.Err()).Err()
				}
			}, next)
		}
	}
	return &service
}

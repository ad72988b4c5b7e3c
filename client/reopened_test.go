package keel

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

type acknowledger struct{ pb.UnimplementedStateServer }

func (acknowledger) WriteStream(s grpc.BidiStreamingServer[pb.WriteBatch, pb.WriteResults]) error {
	for {
		batch, err := s.Recv()
		if err != nil {
			return err
		}
		for _, w := range batch.GetRequests() {
			if err := s.Send(&pb.WriteResults{Results: []*pb.WriteResult{{Tag: w.GetTag()}}}); err != nil {
				return err
			}
		}
	}
}

// dyingConn lets writes wait once it is stalled, and fails them when dead is closed.
type dyingConn struct {
	net.Conn
	stalled atomic.Bool
	dead    chan struct{}
}

func (c *dyingConn) Write(p []byte) (int, error) {
	if c.stalled.Load() {
		<-c.dead
		return 0, io.ErrClosedPipe
	}
	return c.Conn.Write(p)
}

// The connection breaks before the stream's headers have left, as when a node restarts. gRPC then fails
// the first send, and repeats it on a new stream when the receiver asks for an answer.
func TestPipeGoesOnWhenGRPCReopensItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, server := bufconn.Listen(1<<16), grpc.NewServer()
		pb.RegisterStateServer(server, acknowledger{})
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		var current atomic.Pointer[dyingConn]
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				nc, err := listener.DialContext(ctx)
				c := &dyingConn{Conn: nc, dead: make(chan struct{})}
				current.Store(c)
				return c, err
			}))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		conn.Connect()
		synctest.Wait()
		first := current.Load()
		first.stalled.Store(true)
		for range 2 { // one call occupies gRPC's writer, and the writer ends at the next
			brief, giveUp := context.WithTimeout(ctx, time.Second)
			_, _ = pb.NewStateClient(conn).Read(brief, &pb.ReadRequest{})
			giveUp()
		}
		s, err := (&node{conn: conn}).openWrites(ctx)
		if err != nil {
			t.Fatal(err)
		}
		close(first.dead)
		synctest.Wait()

		// The receiver comes second.
		var once sync.Once
		sent, send, recv := make(chan struct{}), s.send, s.recv
		s.send = func(batch []*pb.WriteRequest) error {
			err := send(batch)
			once.Do(func() {
				if !errors.Is(err, io.EOF) {
					t.Errorf("the first send returns %v, so gRPC no longer has the case under test", err)
				}
				_ = first.Close()
				close(sent)
			})
			return err
		}
		s.recv = func() ([]*pb.WriteResult, error) {
			<-sent
			return recv()
		}
		p := newPipe(ctx, &wg, func() bool { wg.Add(1); return true },
			func(context.Context) (*stream[*pb.WriteRequest, *pb.WriteResult], error) { return s, nil },
			func(q *pb.WriteRequest, tag uint64) { q.Tag = tag }, (*pb.WriteResult).GetTag)
		for i := range 3 {
			answer := make(chan error, 1)
			x := &writeX{req: &pb.WriteRequest{}, done: func(_ *pb.WriteResult, err error, _ bool) { answer <- err }}
			if err := p.enqueue(x); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
			select {
			case err := <-answer:
				if err != nil {
					t.Fatalf("write %d: %v", i, err)
				}
			case <-time.After(time.Minute):
				t.Fatalf("write %d has no answer", i)
			}
		}
	})
}

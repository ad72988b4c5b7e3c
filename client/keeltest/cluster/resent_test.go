package cluster_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// lostStream lets its call run to the end, and then breaks without an answer.
type lostStream struct{ grpc.ClientStream }

func (s lostStream) RecvMsg(m any) error {
	for {
		if s.ClientStream.RecvMsg(m) != nil {
			return status.Error(codes.Unavailable, "the connection broke")
		}
	}
}

func TestAResentCheckpointOrRollbackRunsOnce(t *testing.T) {
	t.Parallel()
	var lost sync.Map
	loseFirst := func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, d, conn, method, options...)
		if err == nil && strings.Contains(method, ".Checkpoints/") {
			if _, again := lost.LoadOrStore(method, true); !again {
				stream = lostStream{stream}
			}
		}
		return stream, err
	}
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 1})
	client := c.Client(keel.WithDialOptions(grpc.WithChainStreamInterceptor(loseFirst)))
	for call := uint64(1); call <= 2; call++ {
		number, err := client.Checkpoint(t.Context())
		if err != nil || call == 1 && number != 1 {
			t.Fatalf("call %d made checkpoint %d: %v", call, number, err)
		}
		if err := client.RollBack(t.Context(), number); err != nil {
			t.Fatal(err)
		}
		if now, err := c.Client().Topology(t.Context()); err != nil || now.Incarnation != call {
			t.Fatalf("call %d led to incarnation %d: %v", call, now.GetIncarnation(), err)
		}
	}
	if _, was := lost.Load("/keelstate.v1.Checkpoints/RollBack"); !was {
		t.Error("no answer was lost")
	}
}

package keel

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

func putOrStop(t *testing.T, v *Value[string]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := v.Set(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
}

// B79: the only endpoint is removed, keeps running and announces nothing.
func TestIdleClientOutlivesItsEndpoints(t *testing.T) {
	f := newFake(t, 3)
	keep := func(shard uint64, lo, hi int) func(*keelstatepb.Topology) {
		return func(t *keelstatepb.Topology) {
			t.Nodes, t.Shards[0].Replicas, t.Shards[0].Id = t.Nodes[lo:hi], t.Shards[0].Replicas[lo:hi], shard
		}
	}
	f.Change(false, func() { f.Edit = keep(1, 0, 2) })
	c := f.client(func(o *options) { o.memberCheck = 5 * time.Millisecond })
	v := f.value(c)
	putOrStop(t, v)
	first, err := c.node(fakeAddress(0))
	s, sessionErr := c.currentSession(t.Context())
	if err := errors.Join(err, sessionErr); err != nil {
		t.Fatal(err)
	}
	f.Change(true, func() { f.Edit, f.Leader, f.Knows = keep(2, 2, 3), 2, map[int]uint64{0: 1} })
	waitLonger(t, time.Minute, func() bool {
		lanes := s.allLanes()
		c.mu.Lock()
		defer c.mu.Unlock()
		return first.conn.GetState() == connectivity.Shutdown && c.mu.nodes[fakeAddress(1)] == nil && c.mu.leaders[1] == "" && len(lanes) == 0
	})
	f.nodes[0].Server.Stop()
	f.nodes[1].Server.Stop()
	putOrStop(t, f.value(c))
}

func TestSessionIsRenewedPastAnEndpointThatHangs(t *testing.T) {
	renewed := make(chan struct{}, 1)
	hang := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == keelstatepb.Cluster_KeepAliveSession_FullMethodName {
			if conn.Target() == "passthrough:///"+fakeAddress(0) {
				<-ctx.Done()
			} else {
				signal(renewed)
			}
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	f := newFake(t, 2)
	putOrStop(t, f.value(f.client(func(o *options) {
		o.lease, o.dial = 30*time.Millisecond, append(o.dial, grpc.WithChainUnaryInterceptor(hang))
	})))
	waitLonger(t, time.Minute, func() bool { return len(renewed) > 0 })
}

// B79: the name does not resolve for a while, and then to another address.
func TestNodesReturnUnderTheSameName(t *testing.T) {
	f := newFake(t, 2)
	f.Change(false, func() {
		f.Edit = func(t *keelstatepb.Topology) { t.Nodes[1].GrpcAddress = fakeAddress(0) }
	})
	var target atomic.Pointer[fakeNode]
	var back sync.Once
	target.Store(f.nodes[0])
	v := f.value(f.client(WithDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		if n := target.Load(); n != nil {
			return n.listener.DialContext(ctx)
		}
		back.Do(func() { target.Store(f.nodes[1]) })
		return nil, errors.New("no such host")
	})))
	putOrStop(t, v)
	target.Store(nil)
	f.nodes[0].Server.Stop()
	f.Change(false, func() { f.Leader = 1 })
	putOrStop(t, v)
	if applied, _ := f.Seen(); len(applied) != 2 {
		t.Fatalf("applied %v, want two writes", applied)
	}
}

func TestFirstRetriesAfterAMapChangeArePrompt(t *testing.T) {
	o := defaults()
	for _, cause := range []error{ErrStaleEpoch, ErrWrongRange, ErrNoSuchShard, ErrNotReady} {
		e := newError(cause, OutcomeNotApplied, "")
		e.RetryAfter = time.Second
		if d := max(o.retryPause(3, unsettled(e)), retryAfter(e, 3)); d > 20*time.Millisecond {
			t.Errorf("%v: the fourth retry waits %v", cause, d)
		}
		if d := retryAfter(e, settleRetries); d != time.Second {
			t.Errorf("%v: a late retry waits %v", cause, d)
		}
	}
}

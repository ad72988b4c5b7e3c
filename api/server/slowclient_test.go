package server

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// another opens one more connection. It buffers only 64 KiB per call.
func (k *kit) another() *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:buf", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return k.listener.DialContext(ctx) }))
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// abandon sends one message on a new call and reads no answer.
func abandon(ctx context.Context, conn *grpc.ClientConn, method string, m any) error {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, apiPrefix+method)
	if err != nil {
		return err
	}
	return s.SendMsg(m)
}

func (b *budget) usage() (used, waiters int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range b.waiting {
		waiters += len(a.waiters)
	}
	return b.used, waiters
}

func (k *kit) answersReleased() bool {
	runtime.GC()
	used, _ := k.server.answers.usage()
	return used == 0 && k.server.feeds.bytes() == 0
}

func TestAnswerThatGRPCDropsIsReleased(t *testing.T) {
	k := newKit(t, &fake{}, Options{})
	c, m := k.server.newConnection(nil), &keelstatepb.Answer{Value: make([]byte, 1<<20)}
	c.answers.add(1 << 20)
	done := k.server.outbox.track(c, &c.answers, m, 1<<20)
	encoded, err := k.server.outbox.Marshal(m)
	if done(); err != nil || k.answersReleased() {
		t.Fatalf("released while it is queued: %v", err)
	}
	runtime.KeepAlive(encoded)
	eventually(t, "it is released", k.answersReleased)
}

func getKey(key string) *keelstatepb.ReadRequest {
	return &keelstatepb.ReadRequest{Queries: []*keelstatepb.Query{{Kind: keelstatepb.QueryKind_QUERY_KIND_GET, Key: []byte(key)}}}
}

func largeValues() *fake {
	values := map[string][]byte{"large": make([]byte, 1<<20)}
	return &fake{
		read: func(_ context.Context, r *cluster.ReadRequest) (*cluster.ReadReply, error) {
			return &cluster.ReadReply{Answers: []state.Answer{{Value: values[string(r.Queries[0].Key)]}}, Errs: []error{nil}}, nil
		},
		scan: func(context.Context, *cluster.ScanRequest) (Scan, error) {
			return endlessScan{new(atomic.Int32), new(atomic.Bool)}, nil
		},
	}
}

func TestUnreadAnswersAreBounded(t *testing.T) {
	const limit, clients, calls = 8 << 20, 4, 8
	for method, request := range map[string]any{
		"State/Read":       getKey("large"),
		"State/ReadStream": &keelstatepb.ReadBatch{Requests: []*keelstatepb.ReadRequest{getKey("large"), getKey("large")}},
		"State/Scan":       &keelstatepb.ScanRequest{State: 1},
	} {
		for _, end := range []string{"canceled", "evicted"} {
			t.Run(method+"/"+end, func(t *testing.T) {
				k := newKit(t, largeValues(), Options{ReadBytes: limit, StallTimeout: time.Hour})
				ctx, cancel := context.WithCancel(testContext(t))
				defer cancel()
				for range clients {
					conn := k.another()
					for range calls {
						if err := abandon(ctx, conn, method, request); err != nil {
							t.Fatal(err)
						}
					}
				}
				eventually(t, "most calls wait", func() bool {
					used, waiters := k.server.answers.usage()
					if used > limit+limit/4 {
						t.Fatalf("%d bytes are held", used)
					}
					return waiters >= clients*calls-limit>>20
				})
				if _, err := k.state.Read(ctx, getKey("small")); err != nil {
					t.Fatalf("another client's small read: %v", err)
				}
				if end == "evicted" {
					eventually(t, "nobody waits", func() bool {
						k.server.evictStalled()
						_, waiters := k.server.answers.usage()
						return waiters == 0
					})
				}
				cancel()
				eventually(t, "all is released", k.answersReleased)
				if _, err := k.state.Read(testContext(t), getKey("large")); err != nil {
					t.Fatalf("another client's large read: %v", err)
				}
			})
		}
	}
}

func TestStalledClientIsEvictedOnlyForOthers(t *testing.T) {
	k := newKit(t, largeValues(), Options{ReadBytes: 3 << 19, StallTimeout: 100 * time.Millisecond})
	ctx := testContext(t)
	if err := abandon(ctx, k.another(), "State/Read", getKey("large")); err != nil {
		t.Fatal(err)
	}
	held := func() bool { used, _ := k.server.answers.usage(); return used > 1<<20 }
	eventually(t, "the answer is held", held)
	if <-time.After(300 * time.Millisecond); !held() {
		t.Fatal("evicted although nobody waited")
	}
	eventually(t, "another client is served", func() bool {
		_, err := k.state.Read(ctx, getKey("large"))
		return err == nil
	})
}

func largeWrite(bytes int) *keelstatepb.WriteRequest {
	return &keelstatepb.WriteRequest{Mutations: []*keelstatepb.Mutation{put("k", string(make([]byte, bytes)))}}
}

func TestUndecidedWritesAreBounded(t *testing.T) {
	pending := make(chan func(raftfsm.Result), 2)
	k := newKit(t, &fake{submit: func(_ context.Context, _ cluster.Route, _ *raftfsm.Request, done func(raftfsm.Result)) {
		pending <- done
	}}, Options{WriteBytes: 3 << 19})
	batch := &keelstatepb.WriteBatch{Requests: []*keelstatepb.WriteRequest{largeWrite(1 << 20)}}
	if err := abandon(testContext(t), k.another(), "State/WriteStream", batch); err != nil {
		t.Fatal(err)
	}
	done := <-pending
	if _, err := k.state.Write(testContext(t), largeWrite(1<<20)); !errors.Is(apierr.FromError(err), base.ErrOverloaded) {
		t.Errorf("a write over the limit: %v", err)
	}
	done(raftfsm.Result{})
	if used, _ := k.server.writes.usage(); used != 0 {
		t.Errorf("%d bytes are still held", used)
	}
}

func TestIncompleteRequestsAreBounded(t *testing.T) {
	k := newKit(t, &fake{submit: func(_ context.Context, _ cluster.Route, _ *raftfsm.Request, done func(raftfsm.Result)) {
		done(raftfsm.Result{})
	}}, Options{ReceiveBytes: 1 << 20})
	if _, err := keelstatepb.NewStateClient(k.another()).Write(testContext(t), largeWrite(3<<20)); err == nil {
		t.Error("a request was buffered beyond the limit")
	}
	for range 20 { // complete requests do not add up
		if _, err := k.state.Write(testContext(t), largeWrite(256<<10)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "nothing is counted", func() bool { return k.server.received.Load() == 0 })
}

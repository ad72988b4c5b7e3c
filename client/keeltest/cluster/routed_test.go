package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

// plainClient uses a list state with generated stubs only. Each call goes to the next node.
type plainClient struct {
	*rescaling
	conns []*grpc.ClientConn
	turn  int
	state uint32
}

func newPlainClient(t *testing.T, o cluster.Options) *plainClient {
	t.Parallel()
	p := &plainClient{rescaling: &rescaling{Cluster: cluster.New(t, o), t: t}}
	for _, address := range p.Endpoints() {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(state.MaxMessageBytes)))
		p.must(err)
		t.Cleanup(func() { p.must(conn.Close()) })
		p.conns = append(p.conns, conn)
	}
	p.must(p.call(func(conn *grpc.ClientConn) error {
		got, err := pb.NewClusterClient(conn).DeclareState(t.Context(), &pb.DeclareStateRequest{Declaration: &pb.Declaration{
			Keyspace: "plain", Name: "log", Kind: pb.StateKind_STATE_KIND_LIST, KeyType: "string", ValueType: "bytes"}})
		p.state = got.GetDeclaration().GetId()
		return err
	}))
	return p
}

func (p *plainClient) call(f func(*grpc.ClientConn) error) error {
	p.t.Helper()
	p.turn++
	running := p.Nodes().Running()
	return p.callAt(running[p.turn%len(running)], f)
}

// callAt retries at one node, so that this node must do the forwarding.
func (p *plainClient) callAt(i int, f func(*grpc.ClientConn) error) (err error) {
	p.t.Helper()
	p.Nodes().Eventually("the call is decided", func() error {
		err = apierr.FromError(f(p.conns[i]))
		if err != nil && (base.SentinelOf(err).Retryable || errors.Is(err, base.ErrOutcomeUnknown) || errors.Is(err, base.ErrDeadline)) {
			return err
		}
		return nil
	})
	return err
}

func (p *plainClient) openSession() (id uint64) {
	p.must(p.call(func(conn *grpc.ClientConn) error {
		got, err := pb.NewClusterClient(conn).OpenSession(p.t.Context(), &pb.OpenSessionRequest{LeaseMs: 600_000})
		id = got.GetId()
		return err
	}))
	return id
}

func (p *plainClient) appendOp(session, sequence uint64, key string, element []byte) *pb.WriteRequest {
	return &pb.WriteRequest{Route: true, Session: session, Sequence: sequence,
		Mutations: []*pb.Mutation{{State: p.state, Op: pb.MutationOp_MUTATION_OP_LIST_ADD, Key: []byte(key), Elements: [][]byte{element}}}}
}

func (p *plainClient) write(w *pb.WriteRequest) (result *pb.WriteResult, err error) {
	err = p.call(func(conn *grpc.ClientConn) (err error) {
		result, err = pb.NewStateClient(conn).Write(p.t.Context(), w)
		return err
	})
	return result, err
}

func (p *plainClient) mustWrite(w *pb.WriteRequest) *pb.WriteResult {
	p.t.Helper()
	result, err := p.write(w)
	p.must(err)
	return result
}

func (p *plainClient) readOp(keys ...string) *pb.ReadRequest {
	r := &pb.ReadRequest{Route: true}
	for _, key := range keys {
		r.Queries = append(r.Queries, &pb.Query{State: p.state, Kind: pb.QueryKind_QUERY_KIND_PAGE, Key: []byte(key)})
	}
	return r
}

// readAt returns the joined elements of each key.
func (p *plainClient) readAt(i int, keys ...string) (lists []string, err error) {
	err = p.callAt(i, func(conn *grpc.ClientConn) error {
		result, err := pb.NewStateClient(conn).Read(p.t.Context(), p.readOp(keys...))
		for _, a := range result.GetAnswers() {
			lists = append(lists, string(bytes.Join(a.GetElements(), nil)))
		}
		return err
	})
	return lists, err
}

func (p *plainClient) wantEverywhere(keys, want []string) {
	p.t.Helper()
	for _, i := range p.Nodes().Running() {
		if got, err := p.readAt(i, keys...); err != nil || !slices.Equal(got, want) {
			p.t.Fatalf("node %d reads %q, %v; want %q", i, got, err, want)
		}
	}
}

func TestRoutedRetriesApplyOnce(t *testing.T) {
	p := newPlainClient(t, cluster.Options{Nodes: 4, Shards: 2}) // some nodes lack a shard
	keys := strings.Split("abcdefgh", "")
	want, sessions := make([]string, len(keys)), make([]uint64, len(keys))
	for i := range sessions {
		sessions[i] = p.openSession()
	}
	var child base.GroupID
	var earlier []*pb.WriteRequest
	for round, step := range []struct {
		name   string
		change func()
	}{
		{"a change of node", func() {}},
		{"a split", func() { child = p.split(1) }},
		{"a merge of unrelated shards", func() { p.merge(child, 2) }},
		{"a split and its merge", func() { p.merge(1, p.split(1)) }},
		{"a leader's crash", func() { p.Stop(p.Nodes().Leader(1)) }},
	} {
		// Sessions move from key to key, so each shard sees gaps in their numbers.
		var open []*pb.WriteRequest
		arrived := func(i int) bool { return i%4 != 0 }
		for i, session := range sessions {
			k, element := (i+round)%len(keys), fmt.Sprintf("%d.%d ", i, round)
			open, want[k] = append(open, p.appendOp(session, uint64(round+1), keys[k], []byte(element))), want[k]+element
			if arrived(i) {
				p.mustWrite(open[i])
			}
		}
		step.change()
		for i, w := range open {
			for again := range 2 {
				if !p.mustWrite(w).GetReplayed() && (arrived(i) || again > 0) {
					t.Fatalf("after %s, %v was applied again", step.name, w)
				}
			}
		}
		for _, w := range earlier { // duplicates that the network has delayed
			if got, err := p.write(w); !got.GetReplayed() && !errors.Is(err, base.ErrSessionForgot) {
				t.Fatalf("after %s, the old %v got %v, %v", step.name, w, got, err)
			}
		}
		earlier = append(earlier, open...)
		p.wantEverywhere(keys, want)
	}
}

func TestRoutedRetryDoesNotCrossARollback(t *testing.T) {
	p := newPlainClient(t, cluster.Options{Nodes: 1})
	p.must(p.node().CreateCheckpoint(t.Context(), func(*node.CheckpointInfo) error { return nil }))
	lost := p.appendOp(p.openSession(), 1, "k", []byte("old"))
	p.mustWrite(lost)
	p.must(p.node().Rollback(t.Context(), node.RollbackRequest{Checkpoint: 1}, func(*node.RollbackInfo) error { return nil }))
	p.mustWrite(p.appendOp(p.openSession(), 1, "k", []byte("new")))
	if _, err := p.write(lost); !errors.Is(err, base.ErrSessionEnded) {
		t.Errorf("the retry got %v", err)
	}
	p.wantEverywhere([]string{"k"}, []string{"new"})
}

// The write and the answers exceed an ordinary node call, and the answers a send queue.
func TestRoutedMessagesMayBeLarge(t *testing.T) {
	p := newPlainClient(t, cluster.Options{Nodes: 2, Replication: 1})
	value := strings.Repeat("x", state.MaxValueBytes)
	w := p.appendOp(p.openSession(), 1, "k", []byte(value))
	w.Mutations[0].Elements = append(w.Mutations[0].Elements, make([]byte, 1<<20))
	for range p.conns {
		p.mustWrite(w)
	}
	other := 1 - p.Nodes().Leader(1)
	var reads sync.WaitGroup
	for range 3 {
		reads.Go(func() {
			if got, err := p.readAt(other, "k", "k"); err != nil || !slices.Equal(got, []string{value, value}) {
				t.Errorf("%d wrong answers, %v", len(got), err)
			}
		})
	}
	reads.Wait()
}

func TestBadRoutedRequestsAreNamed(t *testing.T) {
	p := newPlainClient(t, cluster.Options{Nodes: 1})
	for field, spoil := range map[string]func(*pb.WriteRequest){
		"route":                func(w *pb.WriteRequest) { w.Shard = 1 },
		"sequence":             func(w *pb.WriteRequest) { w.Sequence = 1 },
		"session":              func(w *pb.WriteRequest) { w.Session, w.Sequence = 99, 1 },
		"mutations":            func(w *pb.WriteRequest) { w.Mutations = nil },
		"mutations[0].state":   func(w *pb.WriteRequest) { w.Mutations[0].State = 99 },
		"mutations[0].op":      func(w *pb.WriteRequest) { w.Mutations[0].Op = 0 },
		"mutations[0].key":     func(w *pb.WriteRequest) { w.Mutations[0].Key = []byte{0xff} },
		"mutations[1].key":     func(w *pb.WriteRequest) { w.Mutations = append(w.Mutations, &pb.Mutation{State: p.state}) },
		"preconditions[0].key": func(w *pb.WriteRequest) { w.Preconditions = []*pb.Precondition{{State: p.state}} },
	} {
		w := p.appendOp(0, 0, "k", []byte("x"))
		spoil(w)
		_, err := p.write(w)
		if d := apierr.ToDetail(err); d.GetField() != field || d.GetOutcome() != pb.Outcome_OUTCOME_NOT_APPLIED {
			t.Errorf("%s: %v", field, err)
		}
	}
	if _, err := p.readAt(0, "k", "\xff"); apierr.ToDetail(err).GetField() != "queries[1].key" {
		t.Errorf("a read of a bad key: %v", err)
	}

	api, w := pb.NewStateClient(p.conns[0]), p.appendOp(0, 0, "k", []byte("x"))
	writes, err := api.WriteStream(t.Context())
	p.must(err)
	p.must(writes.Send(&pb.WriteBatch{Requests: []*pb.WriteRequest{w}}))
	if got, err := writes.Recv(); err != nil || got.GetResults()[0].GetError().GetField() != "route" {
		t.Errorf("in a stream of writes: %v, %v", got, err)
	}
	reads, err := api.ReadStream(t.Context())
	p.must(err)
	p.must(reads.Send(&pb.ReadBatch{Requests: []*pb.ReadRequest{p.readOp("k")}}))
	if got, err := reads.Recv(); err != nil || got.GetResults()[0].GetError().GetField() != "route" {
		t.Errorf("in a stream of reads: %v, %v", got, err)
	}
	w.Route = false
	if _, err := api.Write(t.Context(), w); !errors.Is(apierr.FromError(err), base.ErrNoSuchShard) {
		t.Errorf("a write that does not ask for routing: %v", err)
	}
	p.wantEverywhere([]string{"k"}, []string{""})
}

package server

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestAClosedPartOfTheNodeIsNoVerdict(t *testing.T) {
	closed := &base.Error{Cause: fmt.Errorf("waiting for node n2: %w", base.ErrClosed), Ordinal: -1}
	k := newKit(t, &fake{
		read: func(context.Context, *cluster.ReadRequest) (*cluster.ReadReply, error) { return nil, closed },
		scan: func(context.Context, *cluster.ScanRequest) (Scan, error) { return nil, closed },
		submit: func(_ context.Context, _ cluster.Route, _ *raftfsm.Request, done func(raftfsm.Result)) {
			done(raftfsm.Result{Err: closed})
		},
	}, Options{})
	ctx := testContext(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	get := &pb.ReadRequest{Queries: []*pb.Query{{Kind: pb.QueryKind_QUERY_KIND_GET}}}
	details := map[string]*pb.ErrorDetail{}

	_, err := k.state.Read(ctx, get)
	details["Read"] = apierr.DetailOf(err)
	_, err = k.state.Write(ctx, &pb.WriteRequest{Mutations: []*pb.Mutation{put("k", "v")}})
	details["Write"] = apierr.DetailOf(err)

	scan, err := k.state.Scan(ctx, &pb.ScanRequest{})
	must(err)
	_, err = scan.Recv()
	details["Scan"] = apierr.DetailOf(err)

	reads, err := k.state.ReadStream(ctx)
	must(err)
	must(reads.Send(&pb.ReadBatch{Requests: []*pb.ReadRequest{get}}))
	results, err := reads.Recv()
	must(err)
	details["ReadStream"] = results.GetResults()[0].GetError()

	for call, d := range details {
		if d.GetReason() != string(base.ErrUnavailable.Reason) || !d.GetRetryable() ||
			d.GetOutcome() != pb.Outcome_OUTCOME_UNKNOWN || !strings.Contains(d.GetMessage(), "waiting for node n2") {
			t.Errorf("%s: %v", call, d)
		}
	}
}

package keeltest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
	"github.com/keelstate/keelstate/internal/base"
)

// The server reports a panic as an internal error.
func FuzzRoutedRequests(f *testing.F) {
	s := keeltest.New(f, keeltest.Options{Shards: 2})
	if _, err := keel.DeclareValue(f.Context(), s.Client().Keyspace("k", keel.String.Type()), "v", keel.Bytes); err != nil {
		f.Fatal(err)
	}
	k := s.Client().Keyspace("k", keel.String.Type())
	if err := errors.Join(errOf(keel.DeclareJob(f.Context(), k, "job")), errOf(keel.DeclareEventTimers(f.Context(), k, "timers")),
		errOf(keel.DeclareMap(f.Context(), k.WithFeed(keel.Feed{}), "map", keel.Bytes, keel.Bytes))); err != nil {
		f.Fatal(err)
	}
	groups := &pb.Range{Lo: 1, Hi: 100}
	conn, err := grpc.NewClient(s.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = conn.Close() })
	for _, seed := range []proto.Message{
		&pb.WriteRequest{Mutations: []*pb.Mutation{{State: 1, Op: pb.MutationOp_MUTATION_OP_VALUE_PUT, Key: []byte("a")}}},
		&pb.WriteRequest{Mutations: []*pb.Mutation{{State: 1, Op: pb.MutationOp_MUTATION_OP_WATERMARK}}},
		&pb.ReadRequest{Queries: []*pb.Query{{State: 1, Kind: pb.QueryKind_QUERY_KIND_GET}, {State: 1, Kind: pb.QueryKind_QUERY_KIND_PAGE}}},
		&pb.WriteRequest{Ownership: &pb.Ownership{Job: 2, Worker: 1, Token: 1}, Mutations: []*pb.Mutation{{State: 2, Op: pb.MutationOp_MUTATION_OP_ACQUIRE, KeyGroup: new(uint32(81))}}},
		&pb.WriteRequest{Ownership: &pb.Ownership{Job: 2, Worker: 1, Token: 1, Step: 1, Positions: [][]byte{{1}}}, Mutations: []*pb.Mutation{
			{State: 3, Op: pb.MutationOp_MUTATION_OP_TIMER_SET, Key: []byte("a"), TimeMs: new(uint64(1))},
			{State: 4, Op: pb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE, Key: []byte("a"), KeyRange: &pb.KeyRange{Prefix: []byte{0xFF}, Upper: []byte{1}}}}},
		&pb.ReadRequest{Queries: []*pb.Query{{State: 2, Kind: pb.QueryKind_QUERY_KIND_OWNERS, KeyGroups: groups},
			{State: 3, Kind: pb.QueryKind_QUERY_KIND_DUE_TIMERS, KeyGroups: groups, WatermarkMs: new(uint64(1))},
			{State: 4, Kind: pb.QueryKind_QUERY_KIND_CHANGES, KeyGroups: groups, FeedStart: pb.FeedStart_FEED_START_OLDEST, FeedPosition: &pb.FeedPosition{Feed: 5}},
			{State: 4, Kind: pb.QueryKind_QUERY_KIND_RANGE, Reverse: true, KeyRange: &pb.KeyRange{Lower: []byte{1}}, Cursor: []byte{1, 'M', 2}}}},
	} {
		data, err := proto.Marshal(seed)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for method, request := range map[string]proto.Message{
			pb.State_Write_FullMethodName: &pb.WriteRequest{Route: true}, pb.State_Read_FullMethodName: &pb.ReadRequest{Route: true},
		} {
			if (proto.UnmarshalOptions{Merge: true}).Unmarshal(data, request) != nil {
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // it may wait for a future barrier
			err := conn.Invoke(ctx, method, request, &emptypb.Empty{})
			cancel()
			if errors.Is(apierr.FromError(err), base.ErrInternal) {
				t.Errorf("%v: %v", request, err)
			}
		}
	})
}

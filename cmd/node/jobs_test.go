package main

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

func TestRolesHoldForJobsTimersAndFeeds(t *testing.T) {
	n, ctx := startSecureNode(t), testContext(t)
	space := func(who, name string) *keel.Keyspace { return n.client(who).Keyspace(name, keel.String.Type()) }
	own := space("writer", "own")
	job, err := keel.DeclareJob(ctx, own, "job")
	noError(t, err)
	timers, err := keel.DeclareEventTimers(ctx, own, "timers")
	noError(t, err)
	value, err := keel.DeclareValue(ctx, own.WithFeed(keel.Feed{}), "watched", keel.Bool)
	noError(t, err)
	owner, err := job.AcquireShare(ctx, 0, 1)
	noError(t, err)
	_, err = owner.Batch().Record("p", 0, value.SetOp("k", true), timers.SetOp("k", time.UnixMilli(0))).Commit(ctx)
	noError(t, err)

	// A reader opens and reads all of it, and changes nothing.
	read := space("reader", "own")
	readJob, err := keel.DeclareJob(ctx, read, "job")
	noError(t, err)
	readTimers, err := keel.OpenEventTimers(ctx, read, "timers")
	noError(t, err)
	readValue, err := keel.DeclareValue(ctx, read.WithFeed(keel.Feed{}), "watched", keel.Bool)
	noError(t, err)
	owners, err := readJob.Owners(ctx, keel.KeyGroups{})
	noError(t, err)
	due, err := readTimers.Due(ctx, keel.KeyGroups{}, time.Now(), 1)
	if err != nil || len(due) != 1 || len(owners) == 0 {
		t.Fatalf("the reader sees %v and %d owners: %v", due, len(owners), err)
	}
	changes := 0
	for page, err := range readValue.Watch(ctx, keel.WatchOptions{Start: keel.FromContent}) {
		noError(t, err)
		if changes += len(page.Changes); page.CaughtUp {
			break
		}
	}
	_, acquiring := readJob.AcquireShare(ctx, 0, 1)
	_, retaining := keel.DeclareValue(ctx, read.WithFeed(keel.Feed{MaxAge: time.Second}), "watched", keel.Bool)
	_, _, ending := n.client("reader").Declare(ctx, keel.Declaration{Keyspace: "own", Name: "watched", Kind: keel.KindValue,
		KeyType: keel.String.Type(), ValueType: keel.Bool.Type(), RemoveFeed: true})
	for i, err := range []error{acquiring, retaining, ending} {
		if !errors.Is(err, keel.ErrPermission) || changes != 1 {
			t.Errorf("change %d by the reader, who saw %d changes: %v", i, changes, err)
		}
	}

	// A job of another keyspace is out of reach, also beside a state that one may write.
	theirs, err := keel.DeclareValue(ctx, space("neighbor", "other"), "theirs", keel.Bool)
	noError(t, err)
	jobID, conn := job.Declaration().ID, n.dial("neighbor")
	const groups = "key_groups{hi:1}"
	for _, where := range []string{"route:true ", "shard:1 epoch:1 "} {
		for text, request := range map[string]proto.Message{
			fmt.Sprintf(`ownership{job:%d worker:1 token:1} mutations{state:%d op:MUTATION_OP_CLEAR}`, jobID, theirs.Declaration().ID): &pb.WriteRequest{},
			fmt.Sprintf(`queries{state:%d kind:QUERY_KIND_OWNERS %s}`, jobID, groups):                                                  &pb.ReadRequest{},
			fmt.Sprintf(`queries{state:%d kind:QUERY_KIND_DUE_TIMERS %s}`, timers.Declaration().ID, groups):                            &pb.ReadRequest{},
			fmt.Sprintf(`queries{state:%d kind:QUERY_KIND_CHANGES %s}`, value.Declaration().ID, groups):                                &pb.ReadRequest{},
		} {
			noError(t, prototext.Unmarshal([]byte(where+text), request))
			method := pb.State_Read_FullMethodName
			if _, writes := request.(*pb.WriteRequest); writes {
				method = pb.State_Write_FullMethodName
			}
			if err := conn.Invoke(ctx, method, request, &emptypb.Empty{}); status.Code(err) != codes.PermissionDenied {
				t.Errorf("%s%s by the neighbor: %v", where, text, err)
			}
		}
	}
	noError(t, owner.Flush(ctx))
}

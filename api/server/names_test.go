package server

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

func TestMalformedNamesDoNotReachTheBackend(t *testing.T) {
	k := newKit(t, &fake{}, Options{})
	for method, request := range map[string]any{
		"Admin/InitCluster":               &keelstatepb.InitClusterRequest{Nodes: []*keelstatepb.InitNode{{Id: "n1", RaftAddress: "http://localhost:1"}}},
		"Admin/TransferLeader":            &keelstatepb.TransferLeaderRequest{Shard: 1, To: "n 1"},
		"Cluster/DropState":               &keelstatepb.DropStateRequest{Keyspace: "ks"},
		"Cluster/ListStates":              &keelstatepb.ListStatesRequest{Keyspace: "a\nb"},
		"Checkpoints/RegisterParticipant": wrapperspb.Bytes([]byte{0xff}), // field 1 is not UTF-8
	} {
		err := apierr.FromError(k.conn.Invoke(testContext(t), apiPrefix+method, request, &emptypb.Empty{}))
		if !errors.Is(err, base.ErrInvalid) || base.OutcomeOf(err) != base.OutcomeNotApplied {
			t.Errorf("%s: %v", method, err)
		}
	}
}

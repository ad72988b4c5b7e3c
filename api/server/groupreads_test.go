package server

import (
	"context"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

type inCluster struct {
	*fake
	id base.ClusterID
}

func (b inCluster) ClusterID() base.ClusterID { return b.id }

// A node that is being replaced has no cluster yet, and must not end the readers that still ask it.
func TestOnlyANodeWithAClusterCallsACursorForeign(t *testing.T) {
	changes := &keelstatepb.ReadRequest{Queries: []*keelstatepb.Query{{Kind: keelstatepb.QueryKind_QUERY_KIND_CHANGES, KeyGroups: &keelstatepb.Range{Hi: 1},
		FeedPosition: &keelstatepb.FeedPosition{ClusterId: "ours", Runs: []*keelstatepb.FeedRun{{KeyGroups: &keelstatepb.Range{Hi: 1}}}}}}}
	answering := &fake{read: func(context.Context, *cluster.ReadRequest) (*cluster.ReadReply, error) {
		return &cluster.ReadReply{Answers: make([]state.Answer, 1), Errs: make([]error, 1)}, nil
	}}
	for id, want := range map[base.ClusterID]error{"ours": nil, "other": base.ErrInvalid, "": base.ErrNotFounded} {
		_, err := newKit(t, inCluster{answering, id}, Options{}).state.Read(testContext(t), changes)
		if !errors.Is(apierr.FromError(err), want) {
			t.Errorf("a node of the cluster %q answers %v, want %v", id, err, want)
		}
	}
}

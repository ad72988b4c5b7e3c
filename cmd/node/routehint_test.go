package main

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
)

func TestRequestWithoutAShardIsToldOfRoute(t *testing.T) {
	n, ctx := startSecureNode(t), testContext(t)
	id := declareValue(t, n.client("admin"), "own").Declaration().ID
	api := keelstatepb.NewStateClient(n.dial("admin"))
	_, readErr := api.Read(ctx, &keelstatepb.ReadRequest{Queries: []*keelstatepb.Query{{State: id, Kind: keelstatepb.QueryKind_QUERY_KIND_GET}}})
	_, writeErr := api.Write(ctx, &keelstatepb.WriteRequest{Mutations: []*keelstatepb.Mutation{{State: id, Op: keelstatepb.MutationOp_MUTATION_OP_CLEAR}}})
	for _, err := range []error{readErr, writeErr} {
		if err := apierr.FromError(err); err == nil || !strings.Contains(err.Error(), "no such shard") || !strings.Contains(err.Error(), `"route": true`) {
			t.Error(err)
		}
	}
}

package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

const (
	// topologyWait is enough for a topology that the client already has.
	topologyWait = 100 * time.Millisecond
	// statusWait is longer than a node waits for the others' status.
	statusWait = 3 * time.Second
)

// explainOutage puts a lost quorum and its remedy into the error of a command that timed
// out. That error is otherwise the one of whichever node was tried last, which may be down,
// or have an empty disk and suggest initializing a cluster. If no node has answered at all,
// it points to --endpoints.
func (a *app) explainOutage(ctx context.Context, err error) {
	e, ok := errors.AsType[*keel.Error](err)
	if code := exitCode(err); !ok || code != exitUnavailable && code != exitUnknown {
		return
	}
	known := a.knownTopology(ctx)
	if known == nil && errors.Is(e, keel.ErrUnavailable) {
		e.Hint = strings.TrimPrefix(e.Hint+"; start that node, or list the others in --endpoints or KEELSTATE_ENDPOINTS", "; ")
	}
	if known == nil || !hasLeaderlessGroup(known) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	var status *keelstatepb.StatusResponse
	if a.call(ctx, true, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		status, err = keelstatepb.NewAdminClient(conn).Status(ctx, &keelstatepb.StatusRequest{})
		return err
	}) != nil {
		e.Hint = strings.TrimPrefix(e.Hint+"; the cluster exists, but a part of it has no leader: see keelctl cluster status", "; ")
	} else if status.GetLostQuorum() != "" {
		e.Hint = status.GetLostQuorum()
	}
}

// knownTopology is nil if the client has none.
func (a *app) knownTopology(ctx context.Context) *keelstatepb.Topology {
	ctx, cancel := context.WithTimeout(ctx, topologyWait)
	defer cancel()
	t, err := a.client.Topology(ctx)
	if err != nil {
		return nil
	}
	return t
}

func hasLeaderlessGroup(t *keelstatepb.Topology) bool {
	return t.GetSystemLeaderHint() == "" || slices.ContainsFunc(t.GetShards(), func(s *keelstatepb.Shard) bool { return s.GetLeaderHint() == "" })
}

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/base"
)

// candidatePause is the time between two looks at a node that is still starting.
const candidatePause = 250 * time.Millisecond

// awaitCandidate repeats a plan, within the timeout, while the node that is to join cannot be reached.
func (a *app) awaitCandidate(ctx context.Context, plan func() error) error {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	for first := true; ; first = false {
		err := plan()
		var refusal *keel.Error
		if !errors.As(err, &refusal) || !strings.Contains(refusal.Hint, base.CandidateUnreachable) {
			return err
		}
		if first {
			a.prose("waiting, because %s", refusal.Hint)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(candidatePause):
		}
	}
}

// confirmFewerReplicas asks on a terminal before replicas are dropped. Scripts need no --yes.
func (a *app) confirmFewerReplicas(ctx context.Context, req *keelstatepb.RescaleRequest, yes bool) error {
	if req.GetKind() != "set-replication" || yes || !a.interactive() {
		return nil
	}
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	topology, err := a.topology(ctx)
	if err != nil {
		return err
	}
	surplus := 0
	for _, s := range topology.GetShards() {
		surplus += max(len(s.GetReplicas())-int(req.GetReplication()), 0)
	}
	if surplus == 0 {
		return nil
	}
	return a.confirm(false, fmt.Sprintf("deleting %s, which leaves %d of each shard", counted(surplus, "replica"),
		req.GetReplication()), fmt.Sprint(req.GetReplication()))
}

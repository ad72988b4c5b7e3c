package main

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

// starting limits a context to the time in which a long command must reach the cluster.
func (a *app) starting(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.startTimeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, a.startTimeout)
}

// longCall is call for the request that starts a long operation. The request has no
// time limit, because a node holds it while an earlier operation runs. Instead a
// quorum must first answer a read within startTimeout, so that nothing is left in
// doubt on a cluster that is down, and failed attempts are repeated only that long.
func (a *app) longCall(ctx context.Context, reads bool, f func(context.Context, grpc.ClientConnInterface) error) error {
	probe, cancel := a.starting(ctx)
	defer cancel()
	if _, err := a.checkpoints(probe); exitCode(err) == exitUnavailable {
		return err
	}
	return a.call(ctx, reads, f, slowCall, keel.RetryFor(a.startTimeout))
}

// uninitialized waits until a node answers and says whether it has no cluster yet.
func (a *app) uninitialized(ctx context.Context) (yes bool, err error) {
	ctx, cancel := a.starting(ctx)
	defer cancel()
	err = a.call(ctx, true, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := keelstatepb.NewClusterClient(conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{})
		decoded := apierr.FromError(err)
		yes = errors.Is(decoded, keel.ErrNotFounded)
		if apierr.DetailOf(err) != nil || errors.Is(decoded, keel.ErrUnsupported) {
			return nil // a refusal is an answer too
		}
		return err
	})
	return yes, err
}

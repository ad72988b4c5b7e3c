package keel

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// RollBackOption changes how RollBack goes back.
type RollBackOption func(*keelstatepb.RollBackRequest)

// WithoutPositions goes back also to a checkpoint that may hold writes of a registered
// participant and has no position of it: that one is given nothing back.
func WithoutPositions() RollBackOption {
	return func(r *keelstatepb.RollBackRequest) { r.Force = true }
}

// SparingOtherJobs refuses the rollback with ErrPrecondition if it would harm a Flink job or a job with
// ownership outside of the caller's keyspaces. Below cluster version 5, any state of such a job counts.
func SparingOtherJobs(keyspace string, more ...string) RollBackOption {
	return func(r *keelstatepb.RollBackRequest) { r.OwnKeyspaces = append([]string{keyspace}, more...) }
}

// guardOldCluster stands in for nodes that ignore SparingOtherJobs.
func (c *Client) guardOldCluster(ctx context.Context, own []string) error {
	const guardedFrom = 5
	if len(own) == 0 {
		return nil
	}
	t, err := c.Topology(ctx)
	if err != nil || t.GetClusterVersion() >= guardedFrom {
		return err
	}
	states, err := c.States(ctx, "")
	for _, d := range states {
		if (d.Kind == KindBranched || d.Kind == KindJob) && !slices.Contains(own, d.Keyspace) {
			return NewError(ErrPrecondition, OutcomeNotApplied, "own_keyspaces", fmt.Sprintf(
				"a rollback takes all keyspaces back, and may harm the job of the state %s/%s", d.Keyspace, d.Name))
		}
	}
	return err
}

// RollBack takes the whole cluster back to a completed checkpoint and returns when
// it serves again. All sessions end, that of this client too: a later write opens
// another. Other clients get ErrIncarnation for their next write; this one does not.
// If the context ends before, the rollback goes on; it may be called again.
// A checkpoint from which a registered participant could not go on is refused with
// ErrPrecondition, by the names of both and of the newest that has its position.
func (c *Client) RollBack(ctx context.Context, number uint64, options ...RollBackOption) error {
	req := &keelstatepb.RollBackRequest{Number: number, Token: rand.Text()}
	for _, o := range options {
		o(req)
	}
	if err := c.guardOldCluster(ctx, req.GetOwnKeyspaces()); err != nil {
		return err
	}
	var last *keelstatepb.Rollback
	err := c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		stream, err := keelstatepb.NewCheckpointsClient(conn).RollBack(ctx, req)
		if err == nil {
			last, err = stream.Recv()
		}
		return err
	})
	if err != nil {
		return err
	}
	for !last.GetEnded() {
		if !pause(ctx, 50*time.Millisecond) {
			return deadlineError(ctx.Err(), OutcomeUnknown)
		}
		err := c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			now, err := keelstatepb.NewCheckpointsClient(conn).GetRollback(ctx,
				&keelstatepb.GetRollbackRequest{Operation: last.GetOperation()})
			if err == nil {
				last = now
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if last.GetPhase() == "failed" {
		return newError(ErrCheckpoint, OutcomeNotApplied,
			fmt.Sprintf("the rollback to checkpoint %d: %s", number, last.GetError()))
	}
	c.enter(c.era.Load(), last.GetIncarnation())
	return nil
}

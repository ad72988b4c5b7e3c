// Package rescaler draws, starts and follows rescale operations of real nodes, and checks the files that they leave.
package rescaler

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

const (
	attemptLimit = 10 * time.Second
	retryPause   = 100 * time.Millisecond
)

// Cluster is the gRPC addresses of its nodes. Its methods try until their context ends.
type Cluster []string

// Call is one attempt at one node.
type Call func(context.Context, *grpc.ClientConn) error

// AskAt makes one attempt.
func AskAt(ctx context.Context, address string, call Call) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()
	if err := errors.Join(call(ctx, conn), conn.Close()); err != nil {
		return fmt.Errorf("%w: %v", err, status.Convert(err).Details())
	}
	return nil
}

// Ask calls one node after another until it succeeds.
func (c Cluster) Ask(ctx context.Context, call Call) (last error) {
	for next := 0; ; next++ {
		err := AskAt(ctx, c[next%len(c)], call)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(retryPause):
		}
	}
}

// Topology returns the current one, with the shards in the order of their key groups.
func (c Cluster) Topology(ctx context.Context) (t *pb.Topology, err error) {
	err = c.Ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		// This read is linearizable, and brings the node up to date.
		if _, err = pb.NewAdminClient(conn).ListOperations(ctx, &pb.ListOperationsRequest{}); err == nil {
			t, err = pb.NewClusterClient(conn).GetTopology(ctx, &pb.GetTopologyRequest{})
		}
		return err
	})
	slices.SortFunc(t.GetShards(), func(a, b *pb.Shard) int { return int(a.Range.Lo) - int(b.Range.Lo) })
	return t, err
}

// Begin repeats a request, which must have a token, until it is accepted.
func (c Cluster) Begin(ctx context.Context, q *pb.RescaleRequest) (plan *pb.RescalePlan, _ error) {
	if err := c.Ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		plan, err = pb.NewRescaleClient(conn).StartRescale(ctx, q)
		return err
	}); err != nil {
		return nil, fmt.Errorf("{%v} is not accepted: %w", q, err)
	}
	return plan, nil
}

// Operation returns one as it is now, or waits until it has ended.
func (c Cluster) Operation(ctx context.Context, id uint64, ended bool) (op *pb.Operation, _ error) {
	err := c.Ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		list, err := pb.NewAdminClient(conn).ListOperations(ctx, &pb.ListOperationsRequest{})
		for _, listed := range list.GetOperations() {
			if listed.Id == fmt.Sprint(id) {
				op = listed
			}
		}
		if op == nil || ended && !op.Done {
			return errors.Join(fmt.Errorf("operation %d is {%v}", id, op), err)
		}
		return nil
	})
	return op, err
}

// Finish gives a request a token, and waits until its operation is done. The plan has none if nothing had to change.
func (c Cluster) Finish(ctx context.Context, q *pb.RescaleRequest) (*pb.RescalePlan, error) {
	q.Token = fmt.Sprint(rand.Uint64()) // not by a seed, which may come twice in a cluster's life
	plan, err := c.Begin(ctx, q)
	if err != nil || plan.Operation == 0 {
		return plan, err
	}
	op, err := c.Operation(ctx, plan.Operation, true)
	if err == nil && op.Phase != "done" {
		err = fmt.Errorf("nobody has aborted {%v}", op)
	}
	return plan, err
}

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
	"github.com/keelstate/keelstate/internal/base"
)

// What all rescale commands share: plan, confirm, start, follow, abort.

const rescaleColumns = "id operation phase error summary shards moveBytes linkedBytes estimatedSeconds warnings moves"

// assumedBytesPerSecond is the copying speed behind a plan's estimate.
const assumedBytesPerSecond = 50 << 20

type rescaleFlags struct {
	yes, dryRun, noWait bool
	wait                time.Duration
}

// rescaleCommand makes c start the operation whose request fill completes.
func (a *app) rescaleCommand(c *cobra.Command, kind string, fill func(req *keelstatepb.RescaleRequest, args []string) error) *cobra.Command {
	var f rescaleFlags
	c.Long += "\n\nInterrupting the command does not stop the operation: see keelctl operation watch and abort."
	c.RunE = func(cmd *cobra.Command, args []string) error {
		req := &keelstatepb.RescaleRequest{Kind: kind, Token: rand.Text()}
		if err := fill(req, args); err != nil {
			return err
		}
		return a.rescale(cmd, req, f)
	}
	f.register(c)
	return c
}

func (f *rescaleFlags) register(c *cobra.Command) {
	c.Flags().BoolVar(&f.yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the plan, and change nothing")
	c.Flags().BoolVar(&f.noWait, "no-wait", false, "return as soon as the operation has started")
	c.Flags().DurationVar(&f.wait, "wait", 0, "the longest time to wait, 0 for as long as it takes or a --timeout that is given")
}

func (a *app) rescale(cmd *cobra.Command, req *keelstatepb.RescaleRequest, f rescaleFlags) error {
	var plan *keelstatepb.RescalePlan
	send := func(dryRun bool) error {
		req.DryRun = dryRun
		return a.callNewService(cmd.Context(), dryRun, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			plan, err = keelstatepb.NewRescaleClient(conn).StartRescale(ctx, req)
			return err
		})
	}
	var err error
	if f.dryRun {
		err = send(true)
	} else {
		err = a.awaitCandidate(cmd.Context(), func() error { return send(true) })
	}
	if err != nil {
		return err
	}
	if o := a.findOutage(cmd.Context()); o.warning != "" {
		plan.Warnings = append(plan.Warnings, o.warning)
	}
	if f.dryRun {
		return a.printOne("RescalePlan", rescaleRecord(req, plan, &keelstatepb.Operation{Phase: "planned"}))
	}
	for _, w := range plan.GetWarnings() {
		a.prose("warning: %s", w)
	}
	if kind := req.GetKind(); kind == "node-remove" || kind == "node-replace" { // the others can be reversed
		if err := a.confirm(f.yes, fmt.Sprintf("giving up the data directory of node %s for good", req.GetNode()), req.GetNode()); err != nil {
			return err
		}
	}
	if err := a.confirmFewerReplicas(cmd.Context(), req, f.yes); err != nil {
		return err
	}
	preview := plan
	if err := send(false); err != nil {
		return err
	}
	if plan.GetSummary() == base.RepeatedSummary {
		plan.Summary, plan.Warnings, plan.LinkedBytes = preview.GetSummary(), preview.GetWarnings(), preview.GetLinkedBytes()
	}
	a.prose("%s", plan.GetSummary())
	if plan.GetOperation() == 0 {
		return a.printDone("Rescale", rescaleRecord(req, plan, &keelstatepb.Operation{Phase: phaseDone}))
	}
	op := &keelstatepb.Operation{Id: strconv.FormatUint(plan.GetOperation(), 10), Kind: req.GetKind(), Phase: "started"}
	if req.GetKind() == "node-remove" {
		a.removal = &removal{node: req.GetNode(), operation: op.GetId()}
	}
	if !f.noWait {
		if op, err = a.awaitOperation(cmd, op, f.wait); err != nil {
			return err
		}
	}
	if err := a.printDone("Rescale", rescaleRecord(req, plan, op)); err != nil || f.noWait {
		return err
	}
	if op.GetPhase() == phaseFailed {
		return &unhealthy{progress(op)}
	}
	return stillRunning(op)
}

type removal struct{ node, operation string }

// endedBy returns the finished operation if err is the answer of the removed node, which
// may be the only one that keelctl can reach.
func (r *removal) endedBy(err error) *keelstatepb.Operation {
	var refusal *base.Error
	if r == nil || err == nil || !errors.As(apierr.FromError(err), &refusal) || refusal.Field != "removed node "+r.node {
		return nil
	}
	return &keelstatepb.Operation{Id: r.operation, Kind: "node-remove", Phase: phaseDone, Done: true}
}

// awaitOperation follows an operation that this command has started or changed.
func (a *app) awaitOperation(cmd *cobra.Command, op *keelstatepb.Operation, wait time.Duration) (*keelstatepb.Operation, error) {
	look := a.timeout
	if !a.given(cmd, "timeout") {
		a.timeout = 0
	}
	a.boundBy(cmd, wait)
	ctx, cancel := a.bounded(cmd.Context())
	defer cancel()
	return a.followOperation(ctx, op, look)
}

func stillRunning(op *keelstatepb.Operation) error {
	if op.GetDone() {
		return nil
	}
	return &unhealthy{fmt.Sprintf("%s; it continues, follow it with: keelctl operation watch %s", progress(op), op.GetId())}
}

func rescaleRecord(req *keelstatepb.RescaleRequest, plan *keelstatepb.RescalePlan, op *keelstatepb.Operation) record {
	var bytes uint64
	moves := []record{}
	for _, m := range plan.GetMoves() {
		bytes += m.GetBytes()
		moves = append(moves, record{{Name: "shard", Value: m.GetShard()}, {Name: "from", Value: m.GetFrom()}, {Name: "to", Value: m.GetTo()},
			{Name: "leaderOnly", Value: m.GetLeaderOnly()}, {Name: "bytes", Value: m.GetBytes()}})
	}
	return record{{Name: "id", Value: op.GetId()}, {Name: "operation", Value: req.GetKind()}, {Name: "phase", Value: op.GetPhase()},
		{Name: "error", Value: op.GetError()}, {Name: "summary", Value: plan.GetSummary()},
		{Name: "shards", Value: append([]uint64{}, plan.GetShards()...), Wide: true},
		{Name: "moveBytes", Value: bytes}, {Name: "linkedBytes", Value: plan.GetLinkedBytes()},
		{Name: "estimatedSeconds", Value: uint64(max(len(moves), 1)) + (bytes+plan.GetLinkedBytes())/assumedBytesPerSecond, Wide: !req.GetDryRun()},
		{Name: "warnings", Value: cliout.Phrases(plan.GetWarnings())}, {Name: "moves", Value: moves}}
}

func (a *app) operationAbort() *cobra.Command {
	var f rescaleFlags
	c := &cobra.Command{
		Use: "abort ID", Short: "Give up a rescale operation; exit 4 if it is too late", Args: cobra.ExactArgs(1),
		Long: `abort undoes the step that is under way and waits until the operation has ended. Replicas
that a drain, merge or rebalance has already moved stay where they are.`,
		Example:           "  keelctl operation abort 7",
		ValidArgsFunction: a.completeOperations,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := operationArg(args[0])
			if err != nil {
				return err
			}
			return a.abortOperation(cmd, id, f)
		},
	}
	c.Flags().BoolVar(&f.yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "check that it can be aborted, and change nothing")
	c.Flags().DurationVar(&f.wait, "wait", 0, "the longest time to wait, 0 for as long as it takes or a --timeout that is given")
	return c
}

func (a *app) abortOperation(cmd *cobra.Command, id string, f rescaleFlags) error {
	ctx, cancel := a.bounded(cmd.Context())
	defer cancel()
	op, err := a.operation(ctx, id)
	if err != nil {
		return err
	}
	if op.GetKind() == "rollback" {
		return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, "operation "+id, "it is a rollback; run: keelctl checkpoint rollback --abort")
	}
	req := &keelstatepb.AbortOperationRequest{DryRun: f.dryRun}
	if req.Operation, err = strconv.ParseUint(id, 10, 64); err != nil {
		return err
	}
	err = a.callNewService(ctx, f.dryRun, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := keelstatepb.NewRescaleClient(conn).AbortOperation(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	if f.dryRun {
		a.warnOfOutage(cmd.Context())
		return a.printOne("Operation", operationRecord(op))
	}
	if op, err = a.awaitOperation(cmd, op, f.wait); err != nil {
		return err
	}
	if err := a.printDone("Operation", operationRecord(op)); err != nil {
		return err
	}
	return stillRunning(op)
}

package main

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

func (a *app) checkpointCancel() *cobra.Command {
	return &cobra.Command{
		Use: "cancel [NUMBER]", Short: "Cancel the running checkpoint or savepoint; exit 4 if it has completed", Args: cobra.MaximumNArgs(1),
		Long: `cancel stops the uploads and ends the checkpoint in the phase "failed". What it has stored is
deleted afterwards. Writes, earlier checkpoints and the next automatic one are not affected.`,
		Example:           "  keelctl checkpoint cancel\n  keelctl checkpoint cancel 7",
		ValidArgsFunction: a.completeCheckpoints,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			number, err := a.checkpointToCancel(ctx, args)
			if err != nil {
				return err
			}
			var c *keelstatepb.Checkpoint
			err = a.callNewService(ctx, false, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				c, err = keelstatepb.NewCheckpointControlClient(conn).CancelCheckpoint(ctx, &keelstatepb.CancelCheckpointRequest{Number: number})
				return err
			})
			if err != nil {
				return err
			}
			return a.printDone("Checkpoint", checkpointRecord(c, false))
		},
	}
}

// checkpointToCancel fixes the number first, so that a retry cannot cancel the next checkpoint.
func (a *app) checkpointToCancel(ctx context.Context, args []string) (uint64, error) {
	if len(args) == 1 {
		return checkpointArg(args[0])
	}
	list, err := a.checkpoints(ctx)
	if err != nil {
		return 0, err
	}
	for _, c := range list.GetCheckpoints() {
		if !c.GetEnded() {
			return c.GetNumber(), nil
		}
	}
	return 0, keel.NewError(keel.ErrNotFound, keel.OutcomeNotApplied, "checkpoint", "no checkpoint is running; see keelctl checkpoint list")
}

package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

func (a *app) nodeRejoin() *cobra.Command {
	var yes, dry bool
	c := &cobra.Command{
		Use: "rejoin ID --yes", Short: "Let a node whose data directory was refused be rebuilt from its peers", Args: cobra.ExactArgs(1),
		Long: `A node that starts on an old copy or a clone of its data directory exits, because it could
lose acknowledged writes. If its current directory is gone, run rejoin and start the node
again on the copy: it discards the copy's replicas and rebuilds them from the other nodes.
From then on every other directory of that node is refused. A node that starts on its
current directory keeps it; to rebuild that node, empty it and use keelctl node replace.`,
		Example: "  keelctl node rejoin n2 --dry-run\n  keelctl node rejoin n2 --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			node := args[0]
			var out record
			rejoin := func(dryRun bool) error {
				return a.maintain(cmd.Context(), dryRun, func(ctx context.Context, m keelstatepb.MaintenanceClient) error {
					resp, err := m.RejoinNode(ctx, &keelstatepb.RejoinNodeRequest{Node: node, DryRun: dryRun})
					out = record{{Name: "node", Value: node}, {Name: "replicas", Value: len(resp.GetShards())}}
					return err
				})
			}
			if err := rejoin(true); err != nil {
				return err
			}
			a.warnOfOutage(cmd.Context())
			if dry {
				return a.printOne("RejoinPlan", out)
			}
			if err := a.confirm(yes, "discarding the replicas of node "+node, node); err != nil {
				return err
			}
			if err := rejoin(false); err != nil {
				return err
			}
			a.prose("now start node %s, then wait with: keelctl cluster status --exit-when-healthy", node)
			a.prose("if its data directory is empty, start it and run instead: keelctl node replace %s", node)
			return a.printDone("Rejoin", out)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "check that the node can be rebuilt, and change nothing")
	return c
}

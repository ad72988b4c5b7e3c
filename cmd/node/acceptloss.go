package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/cluster"
)

func newAcceptDataLossCommand() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "accept-data-loss --data-dir DIR",
		Short: "Make the cluster accept an old copy of a data directory as it is",
		Long: `A last resort for when no majority of current data directories is left, for example
when all nodes are restored from copies taken at different times. Acknowledged writes
that the copies lack are lost. While a majority is left, use keelctl node rejoin, which
loses nothing; with a recent checkpoint, prefer keelctl cluster init --restore.

Stop all nodes and run this on each directory. Start the node with the newest copy
first, then the others one at a time, and compare the replicas with keelctl shard hash.`,
		Example: "  keelstate-node accept-data-loss --data-dir /var/lib/keelstate",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return usagef("--data-dir: name the directory of a stopped node")
			}
			if err := cluster.AcceptDataLoss(dir, time.Now()); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%q is accepted at its next start; all other copies of it are refused from then on\n", dir)
			return err
		},
	}
	c.Flags().StringVar(&dir, "data-dir", "", "data directory of a stopped node (required)")
	return c
}

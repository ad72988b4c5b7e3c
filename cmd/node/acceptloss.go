package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

func newAcceptDataLossCommand() *cobra.Command {
	var dir string
	var without []string
	c := &cobra.Command{
		Use:   "accept-data-loss --data-dir DIR",
		Short: "Make the cluster accept an old copy of a data directory as it is",
		Long: `A last resort for when no majority of current data directories is left, for example
when all nodes are restored from copies taken at different times. Acknowledged writes
that the copies lack are lost. While a majority is left, use keelctl node rejoin, which
loses nothing; with a recent checkpoint, prefer keelctl cluster init --restore.

Stop all nodes, run this on each directory, and start all nodes in any order. Each shard
waits for all of its copies and continues from the newest. Name nodes that have no usable
copy with --without, on every directory; they can return through keelctl node rejoin.`,
		Example: "  keelstate-node accept-data-loss --data-dir /var/lib/keelstate",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return usagef("--data-dir: name the directory of a stopped node")
			}
			var excluded []base.NodeID
			for _, id := range without {
				excluded = append(excluded, base.NodeID(id))
			}
			if err := cluster.AcceptDataLoss(dir, time.Now(), excluded...); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%q is accepted at its next start; all other copies of it are refused from then on\n"+
				"now do the same for the other copies and start all of them; afterwards rejoin the nodes named by --without\n", dir)
			return err
		},
	}
	c.Flags().StringVar(&dir, "data-dir", "", "data directory of a stopped node (required)")
	c.Flags().StringSliceVar(&without, "without", nil, "nodes without a usable copy, which recovery does not wait for")
	return c
}

package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

func (a *app) nodeAdd() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "add ID=RAFT-ADDR", Short: "Add a running, empty node to the cluster", Args: cobra.ExactArgs(1),
		Long: `Start the node on an empty data directory first. It joins without replicas: give it some
with keelctl cluster rebalance or keelctl shard move.`,
		Example: "  keelctl node add n4=n4.example:7411\n  keelctl cluster rebalance",
	}, "node-add", func(req *keelstatepb.RescaleRequest, args []string) error {
		if req.Node, req.RaftAddress, _ = strings.Cut(args[0], "="); req.GetRaftAddress() == "" {
			return usage(fmt.Errorf("%q is not ID=RAFT-ADDR, like n4=n4.example:7411", args[0]))
		}
		return nil
	})
}

func (a *app) nodeReplace() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "replace ID[=RAFT-ADDR] --yes", Short: "Bring a node that lost its disk back under its name", Args: cobra.ExactArgs(1),
		Long: `Start the node on an empty data directory first, and give its address if that has changed.
Its replicas are rebuilt from the other nodes. Its old data directory is refused from then on.`,
		Example:           "  keelctl node replace n2 --yes\n  keelctl node replace n2=spare.example:7411 --yes",
		ValidArgsFunction: a.completeNodes,
	}, "node-replace", func(req *keelstatepb.RescaleRequest, args []string) error {
		req.Node, req.RaftAddress, _ = strings.Cut(args[0], "=")
		return nil
	})
}

func (a *app) nodeDrain() *cobra.Command {
	var undo, reduce bool
	c := a.rescaleCommand(&cobra.Command{
		Use: "drain ID", Short: "Move all replicas off a node", Args: cobra.ExactArgs(1),
		Long: `The node stays in the cluster and takes no replicas until drain --undo. A restart needs no
drain: on SIGTERM a node transfers its leaderships by itself.

With --reduce, a replica that no other node can take is dropped. Use it to empty one of two
nodes before you replace its disk.`,
		Example:           "  keelctl node drain n2 --dry-run\n  keelctl node drain n2\n  keelctl node drain n2 --undo",
		ValidArgsFunction: a.completeNodes,
	}, "node-drain", func(req *keelstatepb.RescaleRequest, args []string) error {
		if undo && reduce {
			return usage(errors.New("give either --undo or --reduce"))
		}
		if req.Node, req.Reduce = args[0], reduce; undo {
			req.Kind = "node-undrain"
		}
		return nil
	})
	c.Flags().BoolVar(&undo, "undo", false, "let a drained node take replicas again")
	c.Flags().BoolVar(&reduce, "reduce", false, "drop the replicas that no other node can take")
	return c
}

func (a *app) nodeRemove() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "remove ID --yes", Short: "Drain a node and remove it from the cluster", Args: cobra.ExactArgs(1),
		Long:              `The node may be running or lost. Its data directory is refused from then on.`,
		Example:           "  keelctl node remove n2 --dry-run\n  keelctl node remove n2 --yes",
		ValidArgsFunction: a.completeNodes,
	}, "node-remove", func(req *keelstatepb.RescaleRequest, args []string) error {
		req.Node = args[0]
		return nil
	})
}

func (a *app) shardSplit() *cobra.Command {
	c := &cobra.Command{
		Use: "split ID [--at GROUP]", Short: "Split a shard in two", Args: cobra.ExactArgs(1),
		Long: `The shard keeps the lower key groups. A new shard on the same nodes gets the others, by hard
links. An atomic batch whose keys end up in both shards is refused afterwards.`,
		Example:           "  keelctl shard split 1\n  keelctl shard split 1 --at 8 --dry-run",
		ValidArgsFunction: a.completeShards,
	}
	at := c.Flags().Uint32("at", 0, "the first key group of the new shard (default: the middle of the range)")
	return a.rescaleCommand(c, "split", func(req *keelstatepb.RescaleRequest, args []string) (err error) {
		if c.Flags().Changed("at") {
			req.At = at
		}
		req.Shard, err = shardArg(args[0])
		return err
	})
}

func (a *app) shardMerge() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "merge ID ID", Short: "Merge two neighbouring shards", Args: cobra.ExactArgs(2),
		Long: `The shard with the lower key groups remains. If the two are on different nodes, the smaller
one is moved first. All nodes of the merged shard must be running.`,
		Example: "  keelctl shard merge 1 2",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			return a.completeShards(cmd, args[min(1, len(args)):], typed)
		},
	}, "merge", func(req *keelstatepb.RescaleRequest, args []string) (err error) {
		if req.Shard, err = shardArg(args[0]); err == nil {
			req.OtherShard, err = shardArg(args[1])
		}
		return err
	})
}

func (a *app) shardMove() *cobra.Command {
	c := &cobra.Command{
		Use: "move ID --to NODE", Short: "Move one replica of a shard to another node", Args: cobra.ExactArgs(1),
		Long: `The new replica catches up and votes before the old one leaves. To move only the
leadership, use keelctl shard transfer.`,
		Example:           "  keelctl shard move 1 --to n4\n  keelctl shard move 1 --from n2 --to n4 --dry-run",
		ValidArgsFunction: a.completeShards,
	}
	to := c.Flags().String("to", "", "the node that gets the replica")
	from := c.Flags().String("from", "", "the node that gives it up (default: the fullest that the zones allow)")
	a.completeFlag(c, "to", a.completeNodes)
	a.completeFlag(c, "from", a.completeReplicas)
	return a.rescaleCommand(c, "move", func(req *keelstatepb.RescaleRequest, args []string) (err error) {
		if req.Node, req.From = *to, *from; *to == "" {
			return usage(errors.New("name the node that gets the replica with --to"))
		}
		req.Shard, err = shardArg(args[0])
		return err
	})
}

func (a *app) clusterRebalance() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "rebalance", Short: "Spread replicas and leaders over the nodes", Args: cobra.NoArgs,
		Long: `rebalance spreads each shard over the zones, and evens out the nodes by number of replicas,
bytes and operations. Shards with too few or too many replicas get the right number first.
It moves one replica at a time. A balanced cluster is left as it is.`,
		Example: "  keelctl cluster rebalance --dry-run\n  keelctl cluster rebalance",
	}, "rebalance", func(*keelstatepb.RescaleRequest, []string) error { return nil })
}

func (a *app) clusterSetReplication() *cobra.Command {
	return a.rescaleCommand(&cobra.Command{
		Use: "set-replication N", Short: "Change the number of replicas of every shard", Args: cobra.ExactArgs(1),
		Long: `set-replication adds or drops one replica at a time while the cluster serves, and keeps each
shard spread over the zones. It needs N nodes: add them first. With the present N it fills up
the shards that have too few replicas. An abort restores the old N.`,
		Example:           "  keelctl cluster set-replication 3 --dry-run\n  keelctl cluster set-replication 3",
		ValidArgsFunction: cobra.NoFileCompletions,
	}, "set-replication", func(req *keelstatepb.RescaleRequest, args []string) error {
		n, err := strconv.ParseUint(args[0], 10, 32)
		if err != nil || n == 0 {
			return usage(fmt.Errorf("%q is not a number of replicas; give one from 1 to the number of nodes, usually 3", args[0]))
		}
		req.Replication = uint32(n)
		return nil
	})
}

func (a *app) completeNodes(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	return a.completeReplicas(cmd, nil, typed)
}

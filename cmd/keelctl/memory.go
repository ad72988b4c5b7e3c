package main

import (
	"context"
	"math"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

func (a *app) nodeMemory() *cobra.Command {
	req := &keelstatepb.GetMemoryRequest{}
	c := &cobra.Command{
		Use: "memory [ID]", Short: "Show how the nodes use their memory budget", Args: cobra.MaximumNArgs(1),
		Long: `memory lists each cache and queue with its limit. process is the resident size. memtables
are a part of block-cache, and the pools after go-heap are parts of that.`,
		Example: "  keelctl node memory\n  keelctl node memory n1 --by-shard",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				req.Node = args[0]
			}
			var reply *keelstatepb.GetMemoryResponse
			err := a.callNewService(cmd.Context(), true, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				reply, err = keelstatepb.NewTuningClient(conn).GetMemory(ctx, req)
				return err
			})
			if err != nil {
				return err
			}
			columns := []string{"node", "pool", "bytes", "limitBytes", "percent", "error"}
			if req.ByShard {
				columns = []string{"node", "shard", "pool", "state", "bytes", "error"}
			}
			out := a.list("MemoryPool", columns...)
			var silent []string
			for _, p := range reply.GetPools() {
				if p.GetError() != "" {
					silent = append(silent, p.GetNode())
				}
				if err := out.Add(memoryRecord(p, req.ByShard)); err != nil {
					return err
				}
			}
			if err := out.End(); err != nil || len(silent) == 0 {
				return err
			}
			return &unhealthy{"no answer from " + strings.Join(silent, ", ") + "; see `keelctl cluster status`"}
		},
	}
	c.Flags().BoolVar(&req.ByShard, "by-shard", false, "show what each shard and state holds")
	return c
}

func memoryRecord(p *keelstatepb.MemoryPool, byShard bool) record {
	percent := 0
	if p.GetLimitBytes() > 0 {
		percent = int(math.Round(100 * float64(p.GetBytes()) / float64(p.GetLimitBytes())))
	}
	return record{
		{Name: "node", Value: p.GetNode()}, {Name: "shard", Value: p.GetShard(), Wide: !byShard}, {Name: "pool", Value: p.GetPool()},
		{Name: "state", Value: p.GetState(), Wide: !byShard}, {Name: "bytes", Value: p.GetBytes()},
		{Name: "limitBytes", Value: p.GetLimitBytes(), Wide: byShard}, {Name: "percent", Value: percent, Wide: byShard}, {Name: "error", Value: p.GetError()},
	}
}

package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

const (
	quotaLimitColumns = "keyspace maxMutationsPerSecond maxBytesPerSecond maxStoredBytes maxNonKeyedBytes"
	quotaColumns      = "keyspace mutationsPerSecond maxMutationsPerSecond bytesPerSecond maxBytesPerSecond storedBytes maxStoredBytes nonKeyedBytes maxNonKeyedBytes"
)

func (a *app) quotaCommand() *cobra.Command {
	return group("quota", "Limit what a keyspace may write and store", a.quotaSet(), a.quotaList())
}

func (a *app) quotaSet() *cobra.Command {
	req := &keelstatepb.SetQuotaRequest{}
	c := &cobra.Command{
		Use: "set KEYSPACE", Short: "Set or remove limits of a keyspace", Args: cobra.ExactArgs(1),
		Long: `set changes the given limits and leaves the others. The value none removes a limit.
A size has a unit: B, KiB, MiB, GiB or TiB. The keyspace need not exist yet.`,
		Example: "  keelctl quota set orders --mutations-per-second 5000 --stored-bytes 20GiB\n  keelctl quota set orders --stored-bytes none",
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Keyspace = args[0]
			if err := checkQuotaKeyspace(req.Keyspace); err != nil {
				return err
			}
			var reply *keelstatepb.SetQuotaResponse
			err := a.callNewService(cmd.Context(), false, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				reply, err = keelstatepb.NewQuotasClient(conn).SetQuota(ctx, req)
				return err
			})
			if err != nil {
				return err
			}
			return a.printDone("Quota", quotaRecord(&keelstatepb.KeyspaceQuota{Keyspace: args[0], Limits: reply.GetLimits()}))
		},
	}
	f := c.Flags()
	f.Var(limitFlag{to: &req.MutationsPerSecond}, "mutations-per-second", "mutations that each node accepts in a second, or none")
	f.Var(limitFlag{&req.BytesPerSecond, true}, "bytes-per-second", "keys and values that each node accepts in a second, or none")
	f.Var(limitFlag{&req.StoredBytes, true}, "stored-bytes", "soft cap on keyed state, without replication, or none")
	f.Var(limitFlag{&req.NonKeyedBytes, true}, "non-keyed-bytes", "space that is reserved for broadcast state and operator lists, and their cap, or none")
	c.MarkFlagsOneRequired("mutations-per-second", "bytes-per-second", "stored-bytes", "non-keyed-bytes")
	return c
}

func (a *app) quotaList() *cobra.Command {
	return &cobra.Command{
		Use: "list [KEYSPACE]", Short: "Show limits and current use", Args: cobra.MaximumNArgs(1),
		Long: `list shows the keyspaces that have a limit, or the named one even without. The rates are
those of the busiest node, and are measured only while the keyspace has a limit.`,
		Example: "  keelctl quota list\n  keelctl quota list orders -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &keelstatepb.ListQuotasRequest{Keyspace: strings.Join(args, "")}
			if err := checkQuotaKeyspace(req.Keyspace); err != nil {
				return err
			}
			var reply *keelstatepb.ListQuotasResponse
			err := a.callNewService(cmd.Context(), true, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				reply, err = keelstatepb.NewQuotasClient(conn).ListQuotas(ctx, req)
				return err
			})
			if err != nil {
				return err
			}
			out, partial := a.list("Quota", strings.Fields(quotaColumns)...), false
			for _, q := range reply.GetQuotas() {
				partial = partial || q.GetPartial()
				if err := out.Add(quotaRecord(q)); err != nil {
					return err
				}
			}
			if err := out.End(); err != nil || !partial {
				return err
			}
			return &unhealthy{"the leader of a shard did not answer, so the use is old or too low; see `keelctl cluster status`"}
		},
	}
}

// checkQuotaKeyspace refuses what a request cannot carry. The node checks the rest.
func checkQuotaKeyspace(name string) error {
	if utf8.ValidString(name) {
		return nil
	}
	return keel.NewError(keel.ErrInvalid, keel.OutcomeNotApplied, "keyspace", "use printable UTF-8")
}

// quotaRecord shows a missing limit as null, and the use only if there is one.
func quotaRecord(q *keelstatepb.KeyspaceQuota) record {
	out := record{{Name: "keyspace", Value: q.GetKeyspace()}}
	add := func(useName, limitName string, of func(*keelstatepb.QuotaAmounts) uint64) {
		if q.GetUse() != nil {
			out = append(out, field{Name: useName, Value: of(q.GetUse())})
		}
		limit := field{Name: limitName}
		if n := of(q.GetLimits()); n != 0 {
			limit.Value = n
		}
		out = append(out, limit)
	}
	add("mutationsPerSecond", "maxMutationsPerSecond", (*keelstatepb.QuotaAmounts).GetMutationsPerSecond)
	add("bytesPerSecond", "maxBytesPerSecond", (*keelstatepb.QuotaAmounts).GetBytesPerSecond)
	add("storedBytes", "maxStoredBytes", (*keelstatepb.QuotaAmounts).GetStoredBytes)
	add("nonKeyedBytes", "maxNonKeyedBytes", (*keelstatepb.QuotaAmounts).GetNonKeyedBytes)
	return out
}

// limitFlag is a number, a size or none. It refuses 0, which reads as "nothing is allowed"
// and would mean the opposite.
type limitFlag struct {
	to   **uint64
	size bool
}

func (f limitFlag) String() string { return "" }

func (f limitFlag) Type() string {
	if f.size {
		return "size"
	}
	return "number"
}

func (f limitFlag) Set(text string) error {
	if text == "none" {
		*f.to = new(uint64)
		return nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	valid, like := err == nil, "a whole number from 1"
	if f.size {
		n, valid = parseSize(text), strings.HasSuffix(text, "B")
		like = "a whole number from 1 with the unit B, KiB, MiB, GiB or TiB, like 1536MiB or 20GiB"
	}
	if !valid || n == 0 {
		return errors.New("give " + like + ", or none to remove the limit")
	}
	*f.to = &n
	return nil
}

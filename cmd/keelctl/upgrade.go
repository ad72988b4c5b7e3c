package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
)

const upgradeColumns = "clusterVersion targetVersion finalized canFinalize blockers nodes"

func (a *app) clusterUpgrade() *cobra.Command {
	c := &cobra.Command{
		Use: "upgrade", Short: "Show and finalize a rolling upgrade",
		Long: `Restart the nodes one by one with the new build, then finalize. Until then the cluster
writes only what the old build can read, any node can be downgraded, and features of
the new cluster version are refused.`,
		Example: "  keelctl cluster upgrade status\n  keelctl cluster upgrade finalize --yes",
	}
	c.AddCommand(a.upgradeStatus(), a.upgradeFinalize())
	return c
}

func (a *app) upgradeStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the cluster version and what each node supports", Args: cobra.NoArgs,
		Example: "  keelctl cluster upgrade status -o json --columns canFinalize,blockers",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var st *keelstatepb.UpgradeStatus
			err := a.maintain(cmd.Context(), true, func(ctx context.Context, m keelstatepb.MaintenanceClient) (err error) {
				st, err = m.GetUpgradeStatus(ctx, &keelstatepb.GetUpgradeStatusRequest{})
				return err
			})
			if err != nil {
				return err
			}
			return a.printOne("UpgradeStatus", upgradeRecord(st))
		},
	}
}

func (a *app) upgradeFinalize() *cobra.Command {
	var yes, dry bool
	var without []string
	c := &cobra.Command{
		Use: "finalize --yes", Short: "Raise the cluster version; older builds no longer start", Args: cobra.NoArgs,
		Long: `finalize enables the features of the new cluster version. Every node must run the new
build. It cannot be undone, and it is safe to repeat.`,
		Example: "  keelctl cluster upgrade finalize --yes\n  keelctl cluster upgrade finalize --without n3 --yes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var st *keelstatepb.UpgradeStatus
			finalize := func(dryRun bool) error {
				return a.maintain(cmd.Context(), dryRun, func(ctx context.Context, m keelstatepb.MaintenanceClient) (err error) {
					st, err = m.FinalizeUpgrade(ctx, &keelstatepb.FinalizeUpgradeRequest{Without: without, DryRun: dryRun})
					return err
				})
			}
			if err := finalize(true); err != nil {
				return err
			}
			a.warnOfOutage(cmd.Context())
			if dry || st.GetClusterVersion() >= st.GetTargetVersion() {
				return a.printOne("UpgradeStatus", upgradeRecord(st))
			}
			what := fmt.Sprintf("raising the cluster version from %d to %d for good", st.GetClusterVersion(), st.GetTargetVersion())
			if err := a.confirm(yes, what, "finalize"); err != nil {
				return err
			}
			if err := finalize(false); err != nil {
				return err
			}
			return a.printDone("UpgradeStatus", upgradeRecord(st))
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "check that the upgrade can be finalized, and change nothing")
	c.Flags().StringSliceVar(&without, "without", nil, "nodes that are lost and need not answer; they can return only with the new build")
	return c
}

func (a *app) maintain(ctx context.Context, reads bool, f func(context.Context, keelstatepb.MaintenanceClient) error) error {
	return a.callNewService(ctx, reads, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return f(ctx, keelstatepb.NewMaintenanceClient(conn))
	})
}

// callNewService calls a service under --timeout. During an upgrade it passes over the
// nodes whose build does not have the service.
func (a *app) callNewService(ctx context.Context, reads bool, f func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	if _, err := a.topology(ctx); err != nil {
		return err
	}
	if err := a.client.Ready(ctx); err != nil { // from here on the client knows all nodes
		return err
	}
	tooOld := map[grpc.ClientConnInterface]bool{}
	allTooOld := false
	err := a.call(ctx, reads, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		err := f(ctx, conn)
		if err == nil || !errors.Is(apierr.FromError(err), keel.ErrUnsupported) {
			return err
		}
		if allTooOld = tooOld[conn]; allTooOld { // every other node has had its turn
			return err
		}
		tooOld[conn] = true
		return apierr.ToStatus(keel.ErrNotReady).Err()
	}, slowCall)
	if allTooOld {
		return keel.NewError(keel.ErrPrecondition, keel.OutcomeNotApplied, "cluster_version",
			"no node that answers supports the cluster version that this needs; upgrade every node, then run: keelctl cluster upgrade finalize")
	}
	return err
}

func upgradeRecord(st *keelstatepb.UpgradeStatus) record {
	var nodes []record
	for _, n := range st.GetNodes() {
		nodes = append(nodes, record{{Name: "node", Value: n.GetNode()}, {Name: "build", Value: n.GetBuild()},
			{Name: "minVersion", Value: n.GetMinVersion()}, {Name: "maxVersion", Value: n.GetMaxVersion()},
			{Name: "dataVersion", Value: n.GetDataVersion()}, {Name: "error", Value: n.GetError()}})
	}
	finalized := st.GetClusterVersion() >= st.GetTargetVersion()
	return record{{Name: "clusterVersion", Value: st.GetClusterVersion()}, {Name: "targetVersion", Value: st.GetTargetVersion()},
		{Name: "finalized", Value: finalized}, {Name: "canFinalize", Value: !finalized && len(st.GetBlockers()) == 0},
		{Name: "blockers", Value: cliout.Phrases(st.GetBlockers())}, {Name: "nodes", Value: nodes}}
}

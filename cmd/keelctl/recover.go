package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
)

const recoverColumns = "id phase error incarnation notes groups harmedJobs"

func (a *app) clusterRecover() *cobra.Command {
	var f rescaleFlags
	req := &keelstatepb.RecoverClusterRequest{}
	c := &cobra.Command{
		Use: "recover --lost ID,...", Short: "Continue without nodes that are lost for good, even a majority",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("give the lost nodes to --lost, separated by commas: --lost %s",
					strings.Join(slices.Concat(req.Lost, args), ","))
			}
			return nil
		},
		Long: `recover removes the lost nodes and continues every group from its surviving majority, else
from its newest surviving replica or checkpoint. It needs no quorum, but every other node must
run. Acknowledged writes may be lost: --dry-run shows for which key groups. Clients are told by
a new incarnation.

It cannot be undone. If the lost nodes can be started again, do that instead. Interrupting the
command does not stop the recovery, and repeating it is safe.`,
		Example: "  keelctl cluster recover --lost n2,n3 --dry-run\n  keelctl cluster recover --lost n2,n3 --yes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for i, id := range req.Lost {
				req.Lost[i] = strings.TrimSpace(id)
			}
			if len(req.Lost) == 0 {
				return usage(errors.New("name the nodes that are lost for good with --lost, such as --lost n2,n3"))
			}
			return a.recoverCluster(cmd, req, f)
		},
	}
	c.Flags().StringSliceVar(&req.Lost, "lost", nil, "the nodes that are lost for good")
	c.Flags().BoolVar(&req.AllowEmpty, "allow-empty", false,
		"let key groups that no replica or checkpoint has continue without data")
	f.register(c)
	return c
}

func (a *app) recoverCluster(cmd *cobra.Command, req *keelstatepb.RecoverClusterRequest, f rescaleFlags) error {
	var plan *keelstatepb.RecoveryPlan
	send := func(dryRun bool) error {
		req.DryRun = dryRun
		return a.callNewService(cmd.Context(), dryRun,
			func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				plan, err = keelstatepb.NewRecoveryClient(conn).RecoverCluster(ctx, req)
				return err
			})
	}
	if err := send(true); err != nil {
		return err
	}
	if len(plan.GetSteps()) > 0 && !slices.ContainsFunc(plan.GetSteps(),
		func(s *keelstatepb.RecoveryStep) bool { return s.GetSource() != "majority" }) {
		a.prose("note: every group has a majority; keelctl node replace or node remove then deals with a lost node " +
			"without a new incarnation, so jobs keep running")
	}
	harmed := a.warnOfJobs(cmd.Context(), &keelstatepb.ListJobsRequest{WithoutQuorum: true}, harmOfRecovery(plan))
	if f.dryRun {
		return a.printOne("RecoveryPlan",
			append(recoveryRecord(plan, &keelstatepb.Operation{Phase: "planned"}), harmed))
	}
	what := fmt.Sprintf("removing %s for good, which may lose acknowledged writes (%s),",
		strings.Join(req.Lost, ", "), atRisk(plan))
	if err := a.confirm(f.yes, what, "recover"); err != nil {
		return err
	}
	if err := send(false); err != nil {
		return err
	}
	op := &keelstatepb.Operation{Phase: phaseDone, Done: true}
	if plan.GetOperation() != 0 {
		op = &keelstatepb.Operation{Id: strconv.FormatUint(plan.GetOperation(), 10), Kind: "recover", Phase: "started"}
	}
	if !op.GetDone() && !f.noWait {
		var err error
		if op, err = a.awaitOperation(cmd, op, f.wait); err != nil {
			return err
		}
	}
	switch err := a.printDone("Recovery", append(recoveryRecord(plan, op), harmed)); {
	case err != nil || f.noWait:
		return err
	case op.GetPhase() == phaseFailed:
		return &unhealthy{progress(op)}
	case op.GetDone() && plan.GetOperation() != 0:
		a.prose("the cluster serves without the lost nodes; to replace them, start empty nodes, then run: keelctl " +
			"node add ID=RAFT-ADDR, and: keelctl cluster rebalance")
		if jobs, _ := harmed.Value.([]record); len(jobs) > 0 {
			a.prose("a Flink job that does not restart by itself needs a path from: keelctl job resume-points")
		}
	}
	return stillRunning(op)
}

// atRisk says how much of the state may lose writes.
func atRisk(plan *keelstatepb.RecoveryPlan) string {
	var all, risk uint32
	for _, s := range plan.GetSteps() {
		size := s.GetRange().GetHi() - s.GetRange().GetLo()
		if all += size; s.GetMayLoseWrites() {
			risk += size
		}
	}
	return fmt.Sprintf("in %d of %d key groups; see --dry-run", risk, all)
}

func recoveryRecord(plan *keelstatepb.RecoveryPlan, op *keelstatepb.Operation) record {
	groups := []record{}
	for _, s := range plan.GetSteps() {
		var group, next, lo, hi, checkpoint any = "system", nil, nil, nil, nil
		if s.GetShard() != 0 {
			group, next, lo, hi = strconv.FormatUint(s.GetShard(), 10), s.GetNextShard(), s.GetRange().GetLo(),
				s.GetRange().GetHi()
		}
		if s.GetCheckpoint() != 0 {
			checkpoint = s.GetCheckpoint()
		}
		var lastWrite any
		if ms := s.GetLastWriteMs(); ms != 0 {
			lastWrite = time.UnixMilli(int64(ms)).UTC().Format(time.RFC3339)
		}
		groups = append(groups, record{{Name: "group", Value: group}, {Name: "lo", Value: lo},
			{Name: "hi", Value: hi}, {Name: "source", Value: s.GetSource()},
			{Name: "node", Value: s.GetNode()}, {Name: "checkpoint", Value: checkpoint},
			{Name: "mayLoseWrites", Value: s.GetMayLoseWrites()}, {Name: "shard", Value: next},
			{Name: "lastWrite", Value: lastWrite}, {Name: "restored", Value: s.GetRestored()}})
	}
	return record{{Name: "id", Value: op.GetId()}, {Name: "phase", Value: op.GetPhase()},
		{Name: "error", Value: op.GetError()},
		{Name: "incarnation", Value: plan.GetIncarnation()}, {Name: "notes", Value: cliout.Phrases(plan.GetNotes())},
		{Name: "groups", Value: groups}}
}

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

const jobDropColumns = "keyspace name id state marks resumePoints storedBytes"

func (a *app) jobDrop() *cobra.Command {
	var f jobFilter
	var application string
	var yes, dry bool
	c := &cobra.Command{
		Use: "drop JOB --yes", Short: "Remove the marks and resume points of a Flink job that has stopped",
		Args: cobra.ExactArgs(1),
		Long: `drop says what it will remove, asks for the job's id on a terminal, and removes it. None of the
job's checkpoints and resume points restores afterwards; its savepoints do. JOB is its id or name.

It refuses a job that runs or keeps restarting, and one whose checkpoint a new job still needs.
A job that Flink is about to restart has no tasks for a moment, so cancel it in Flink first.`,
		Example: "  keelctl job drop billing --dry-run\n  keelctl job drop 7b0c5c1e9f2a4d68b3e1a0c4d5f67890 " +
			"--yes",
		ValidArgsFunction: a.completeFlinkJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			reply, err := a.findJobs(cmd, &f, args)
			if err != nil {
				return err
			}
			j, err := onlyFlinkJob(reply, application)
			if err == nil {
				j, err = a.dropJob(cmd.Context(), j, true)
			}
			if err != nil {
				return err
			}
			if age := ageOrNull(j.GetProgressMs(), time.Now()); age != nil {
				a.prose("warning: its last checkpoint is %s old; make sure that Flink is not about to restart it", age)
			}
			if dry {
				return a.printOne("JobDropPlan", jobDropRecord(j))
			}
			a.prose("plan: drop %s, with %s and %s; none of its checkpoints restores afterwards", jobName(j),
				counted(int(j.GetMarks()), "mark"), counted(len(j.GetResumePoints()), "resume point"))
			if err := a.confirm(yes, "dropping the job for good", j.GetId()); err != nil {
				return err
			}
			if j, err = a.dropJob(cmd.Context(), j, false); err != nil {
				return err
			}
			return a.printDone("JobDropped", jobDropRecord(j))
		},
	}
	f.register(c)
	c.Flags().StringVar(&application, "application", "", "only the job in this branched state")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "print what would be dropped, and drop nothing")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	return c
}

// onlyFlinkJob picks from at least one job.
func onlyFlinkJob(reply *keelstatepb.ListJobsResponse, application string) (*keelstatepb.JobInfo, error) {
	first := reply.GetJobs()[0]
	found := slices.DeleteFunc(slices.Clone(reply.GetJobs()), func(j *keelstatepb.JobInfo) bool {
		return j.GetId() == "" || application != "" && j.GetState() != application
	})
	switch {
	case reply.GetPartial():
		return nil, errPartialJobs
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var names []string
		for _, j := range found {
			names = append(names, jobName(j)+map[bool]string{true: ", which runs"}[j.GetRunning()])
		}
		return nil, usage(fmt.Errorf("%d jobs match; give the id of one, with --keyspace and --application "+
			"if that is not enough: %s", len(found), strings.Join(names, "; ")))
	case first.GetId() == "":
		return nil, keel.NewError(keel.ErrWrongKind, keel.OutcomeNotApplied, "job",
			jobName(first)+" is a job with ownership; keelctl state drop removes it")
	}
	return nil, keel.NewError(keel.ErrNotFound, keel.OutcomeNotApplied, "job",
		fmt.Sprintf("the application %q does not have it; see keelctl job list -o wide", application))
}

func (a *app) dropJob(ctx context.Context, j *keelstatepb.JobInfo, dryRun bool) (*keelstatepb.JobInfo, error) {
	req := &keelstatepb.DropJobRequest{Keyspace: j.GetKeyspace(), State: j.GetState(), Id: j.GetId(), DryRun: dryRun}
	var reply *keelstatepb.DropJobResponse
	err := a.callNewService(ctx, dryRun, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = keelstatepb.NewJobControlClient(conn).DropJob(ctx, req)
		return err
	})
	return reply.GetJob(), err
}

func jobDropRecord(j *keelstatepb.JobInfo) record {
	return record{{Name: "keyspace", Value: j.GetKeyspace()}, {Name: "name", Value: j.GetName()},
		{Name: "id", Value: j.GetId()}, {Name: "state", Value: j.GetState()}, {Name: "marks", Value: j.GetMarks()},
		{Name: "resumePoints", Value: len(j.GetResumePoints())}, {Name: "storedBytes", Value: j.GetStoredBytes()}}
}

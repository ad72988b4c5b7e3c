package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
)

const (
	jobColumns = "keyspace name id type running storedBytes rowsPerSecond throttled refused progressAge " +
		"resumePointAge backupPointAge unreferencedMarks overdueTimerMs alerts state marks backup progressMs " +
		"resumePointMs backupPointMs"
	pointColumns = "keyspace name id age checkpoint path state point whole problem storedMs metadataBytes"
)

const secondLookAfter = 500 * time.Millisecond

var errPartialJobs = &unhealthy{"the leader of a shard did not answer, so this is incomplete; see keelctl cluster " +
	"status"}

// jobFilter chooses jobs by an optional argument and --keyspace.
type jobFilter struct{ keyspace, job string }

func (f *jobFilter) register(c *cobra.Command) {
	c.Flags().StringVar(&f.keyspace, "keyspace", "", "only the jobs of this keyspace")
}

// findJobs fails if it names a job and none matches. An id counts before a name.
func (a *app) findJobs(cmd *cobra.Command, f *jobFilter, args []string) (*keelstatepb.ListJobsResponse, error) {
	// An empty word is often a shell variable that is not set, and would choose everything.
	if slices.Contains(args, "") || cmd.Flags().Changed("keyspace") && f.keyspace == "" {
		return nil, usage(errors.New("the job and --keyspace must not be empty"))
	}
	if err := checkQuotaKeyspace(f.keyspace); err != nil {
		return nil, err
	}
	f.job = strings.Join(args, "")
	reply, err := a.listJobs(cmd.Context(), &keelstatepb.ListJobsRequest{Keyspace: f.keyspace})
	if err != nil || f.job == "" {
		return reply, err
	}
	hasID := func(j *keelstatepb.JobInfo) bool { return strings.EqualFold(j.GetId(), f.job) }
	byID := slices.ContainsFunc(reply.Jobs, hasID)
	reply.Jobs = slices.DeleteFunc(reply.Jobs, func(j *keelstatepb.JobInfo) bool {
		return byID && !hasID(j) || !byID && j.GetName() != f.job
	})
	switch {
	case len(reply.Jobs) > 0:
		return reply, nil
	case reply.GetPartial():
		return nil, errPartialJobs
	}
	return nil, keel.NewError(keel.ErrNotFound, keel.OutcomeNotApplied, "job",
		fmt.Sprintf("no job has the id or the name %q; see keelctl job list", f.job))
}

func (a *app) listJobs(
	ctx context.Context, of *keelstatepb.ListJobsRequest,
) (reply *keelstatepb.ListJobsResponse, err error) {
	err = a.callNewService(ctx, true, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = keelstatepb.NewJobControlClient(conn).ListJobs(ctx, of)
		return err
	})
	return reply, err
}

func (a *app) jobList() *cobra.Command {
	var f jobFilter
	c := &cobra.Command{
		Use: "list [JOB]", Short: "List Flink jobs and jobs with ownership", Args: cobra.MaximumNArgs(1),
		Long: `list shows the jobs that run or have left state behind, or those with one id or name. Sizes are
estimates for one replica. Progress is a Flink job's last completed checkpoint, or the last
commit of a job with ownership. throttled and refused count the last minute's writes that met a
quota or a full disk. Ages are by this computer's clock.`,
		Example:           "  keelctl job list\n  keelctl job list billing --keyspace shop -o json",
		ValidArgsFunction: a.completeFlinkJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			reply, err := a.findJobs(cmd, &f, args)
			if err != nil {
				return err
			}
			out, now := a.list("Job", strings.Fields(jobColumns)[:15]...), time.Now()
			for _, j := range reply.GetJobs() {
				if err := out.Add(jobRecord(j, now)); err != nil {
					return err
				}
			}
			if err := out.End(); err != nil || !reply.GetPartial() {
				return err
			}
			return errPartialJobs
		},
	}
	f.register(c)
	return c
}

// orNull shows a zero as null.
func orNull[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}

func ageOrNull(ms uint64, now time.Time) any {
	if ms == 0 {
		return nil
	}
	return ageText(now.Sub(time.UnixMilli(int64(ms))))
}

func wholePoints(j *keelstatepb.JobInfo) []*keelstatepb.ResumePoint {
	return slices.DeleteFunc(slices.Clone(j.GetResumePoints()),
		func(p *keelstatepb.ResumePoint) bool { return p.GetProblem() != "" })
}

func jobRecord(j *keelstatepb.JobInfo, now time.Time) record {
	var pointMs uint64
	if whole := wholePoints(j); len(whole) > 0 {
		pointMs = whole[0].GetStoredMs()
	}
	var typ, rate, marks, unreferenced, overdue any = "ownership", nil, nil, nil, j.GetOverdueTimerMs()
	if j.GetId() != "" {
		typ, marks, unreferenced, overdue = "flink", j.GetMarks(), j.GetUnreferencedMarks(), nil
	}
	if j.RowsPerSecond != nil {
		rate = uint64(math.Ceil(j.GetRowsPerSecond()))
	}
	return record{{Name: "keyspace", Value: j.GetKeyspace()}, {Name: "name", Value: j.GetName()},
		{Name: "id", Value: orNull(j.GetId())}, {Name: "type", Value: typ}, {Name: "running", Value: j.GetRunning()},
		{Name: "storedBytes", Value: j.GetStoredBytes()}, {Name: "rowsPerSecond", Value: rate},
		{Name: "throttled", Value: j.GetThrottled()}, {Name: "refused", Value: j.GetRefused()},
		{Name: "progressAge", Value: ageOrNull(j.GetProgressMs(), now)},
		{Name: "resumePointAge", Value: ageOrNull(pointMs, now)},
		{Name: "backupPointAge", Value: ageOrNull(j.GetBackupPointMs(), now)},
		{Name: "unreferencedMarks", Value: unreferenced}, {Name: "overdueTimerMs", Value: overdue},
		{Name: "alerts", Value: append([]string{}, j.GetAlerts()...)},
		{Name: "state", Value: j.GetState(), Wide: true}, {Name: "marks", Value: marks, Wide: true},
		{Name: "backup", Value: orNull(j.GetBackup()), Wide: true},
		{Name: "progressMs", Value: orNull(j.GetProgressMs()), Wide: true},
		{Name: "resumePointMs", Value: orNull(pointMs), Wide: true},
		{Name: "backupPointMs", Value: orNull(j.GetBackupPointMs()), Wide: true}}
}

func (a *app) jobResumePoints() *cobra.Command {
	var f jobFilter
	var all bool
	c := &cobra.Command{
		Use: "resume-points [JOB]", Short: "List the points from which Flink jobs can resume",
		Args: cobra.MaximumNArgs(1),
		Long: `resume-points lists each job's whole points, newest first. Give the path of one to flink run -s.
The job then repeats its output since that point, and its sources must still have that input.

For a job without a whole point, it names the cluster checkpoint that has one, and exits 6.`,
		Example:           "  keelctl job resume-points\n  keelctl job resume-points billing -o json",
		ValidArgsFunction: a.completeFlinkJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			reply, err := a.findJobs(cmd, &f, args)
			// Shards answer at different instants, so a point that comes or goes just now can seem incomplete.
			if err == nil && slices.ContainsFunc(reply.GetJobs(), hasLostItsPoints) {
				time.Sleep(secondLookAfter)
				reply, err = a.findJobs(cmd, &f, args)
			}
			if err != nil {
				return err
			}
			defer a.warnOfResuming(reply.GetJobs(), time.Now()) // below the table
			return a.printPoints(reply, all, f.job != "")
		},
	}
	f.register(c)
	c.Flags().BoolVar(&all, "all", false, "list the points that are incomplete or damaged too")
	return c
}

func hasLostItsPoints(j *keelstatepb.JobInfo) bool {
	return len(wholePoints(j)) == 0 && (len(j.GetResumePoints()) > 0 || j.GetBackup() != 0)
}

// printPoints fails for a job whose points are all broken, and for a named one that has none.
func (a *app) printPoints(reply *keelstatepb.ListJobsResponse, all, named bool) error {
	out, now := a.list("ResumePoint", strings.Fields(pointColumns)[:6]...), time.Now()
	var lacking []string
	found := false
	for _, j := range reply.GetJobs() {
		points := wholePoints(j)
		if found = found || len(points) > 0; hasLostItsPoints(j) {
			lacking = append(lacking, withoutPoint(j))
		}
		if all {
			points = j.GetResumePoints()
		}
		for _, p := range points {
			err := out.Add(record{{Name: "keyspace", Value: j.GetKeyspace()}, {Name: "name", Value: j.GetName()},
				{Name: "id", Value: j.GetId()}, {Name: "age", Value: ageOrNull(p.GetStoredMs(), now)},
				{Name: "checkpoint", Value: p.GetCheckpoint()}, {Name: "path", Value: p.GetPath()},
				{Name: "state", Value: j.GetState(), Wide: true}, {Name: "point", Value: p.GetId(), Wide: true},
				{Name: "whole", Value: p.GetProblem() == "", Wide: !all},
				{Name: "problem", Value: p.GetProblem(), Wide: !all},
				{Name: "storedMs", Value: p.GetStoredMs(), Wide: true},
				{Name: "metadataBytes", Value: p.GetMetadataBytes(), Wide: true}})
			if err != nil {
				return err
			}
		}
	}
	if named && !found && len(lacking) == 0 {
		lacking = append(lacking, withoutPoint(reply.GetJobs()[0]))
	}
	switch err := out.End(); {
	case err != nil:
		return err
	case reply.GetPartial():
		return errPartialJobs
	case len(lacking) > 0:
		return &unhealthy{strings.Join(lacking, "; ")}
	}
	return nil
}

func withoutPoint(j *keelstatepb.JobInfo) string {
	switch {
	case j.GetId() == "":
		return jobName(j) + " has ownership and needs no resume point: start it again"
	case j.GetBackup() == 0:
		return jobName(j) + " has no whole resume point, and no cluster checkpoint is known to have one: " +
			"restore a retained checkpoint or a savepoint of Flink"
	}
	return fmt.Sprintf("%s has no whole resume point, but cluster checkpoint %d has one: "+
		"see what else goes back with keelctl checkpoint rollback %[2]d --dry-run", jobName(j), j.GetBackup())
}

// jobName names a job in a sentence.
func jobName(j *keelstatepb.JobInfo) string {
	if j.GetId() == "" {
		return fmt.Sprintf("job %s/%s", j.GetKeyspace(), j.GetState())
	}
	return fmt.Sprintf("Flink job %.80q (%s in %s/%s)", j.GetName(), j.GetId(), j.GetKeyspace(), j.GetState())
}

func (a *app) completeFlinkJobs(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.fromCluster(cmd, typed, func(ctx context.Context) (out []string, err error) {
		reply, err := a.listJobs(ctx, &keelstatepb.ListJobsRequest{})
		for _, j := range reply.GetJobs() {
			if j.GetId() != "" {
				out = append(out, described(j.GetId(), "%.80s", cliout.Escape(j.GetName())))
			}
		}
		return out, err
	})
}

package main

import (
	"context"
	"slices"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
)

// namedInPlans bounds the warnings of a plan. Its JSON has all jobs.
const namedInPlans = 10

// warnOfJobs names the jobs that an operation harms, and returns the field of its plan. harm says what
// becomes of a job, or "" if nothing does. The field is null if the jobs cannot be listed.
func (a *app) warnOfJobs(
	ctx context.Context, of *keelstatepb.ListJobsRequest, harm func(*keelstatepb.JobInfo) string,
) field {
	ctx, cancel := context.WithTimeout(ctx, statusWait+a.asideFor())
	defer cancel()
	reply, err := a.listJobs(ctx, of)
	if err != nil || reply.GetPartial() {
		a.prose("warning: not all jobs that this harms are known; see keelctl job list")
	}
	if err != nil {
		return field{Name: "harmedJobs", Wide: true}
	}
	harmed := []record{}
	for _, j := range reply.GetJobs() {
		what := harm(j)
		if what == "" {
			continue
		}
		harmed = append(harmed, record{{Name: "keyspace", Value: j.GetKeyspace()}, {Name: "name", Value: j.GetName()},
			{Name: "id", Value: orNull(j.GetId())}, {Name: "running", Value: j.GetRunning()},
			{Name: "harm", Value: what}})
		if len(harmed) <= namedInPlans {
			a.prose("warning: %s %s", jobName(j), what)
		}
	}
	if len(harmed) > namedInPlans {
		a.prose("warning: it harms %d more jobs; --dry-run -o json lists all", len(harmed)-namedInPlans)
	}
	return field{Name: "harmedJobs", Value: harmed, Wide: true}
}

func harmOfDrop(d keel.Declaration) func(*keelstatepb.JobInfo) string {
	return func(j *keelstatepb.JobInfo) string {
		switch flink := j.GetId() != ""; {
		case flink && d.Name == j.GetState():
			return "loses its state, with all checkpoints and resume points"
		case flink && d.Name == j.GetState()+flinkfmt.PointsSuffix:
			return "loses its resume points"
		case flink && d.Name == j.GetState()+flinkfmt.NoticesSuffix && j.GetRunning():
			return "takes no resume points until its tasks restart"
		case !flink && d.Name == j.GetState():
			return "loses its positions"
		case !flink && d.Kind != keel.KindJob && d.Kind != keel.KindBranched:
			return "may use this state, and does not read its source again"
		}
		return ""
	}
}

func harmOfRollback(j *keelstatepb.JobInfo) string {
	switch {
	case j.GetId() == "":
		return "goes back with its positions, and its workers must acquire their key groups again"
	case j.GetRunning():
		return "fails, and can continue only from a resume point that the checkpoint has"
	}
	return "loses its checkpoints and resume points that are newer than the checkpoint"
}

func harmOfRecovery(plan *keelstatepb.RecoveryPlan) func(*keelstatepb.JobInfo) string {
	loses := slices.ContainsFunc(plan.GetSteps(), func(s *keelstatepb.RecoveryStep) bool {
		return s.GetShard() != 0 && s.GetMayLoseWrites()
	})
	return func(j *keelstatepb.JobInfo) string {
		switch flink := j.GetId() != ""; {
		case flink && loses && len(j.GetResumePoints()) > 0:
			return "may lose its newest checkpoints; you must then start it from a resume point"
		case flink && loses:
			return "may lose its newest checkpoints, and has no resume point"
		case flink && j.GetRunning():
			return "restarts from its last checkpoint"
		case !flink && loses:
			return "may go back with its positions, and its workers must acquire their key groups again"
		case !flink && j.GetRunning():
			return "loses no write, but its workers must acquire their key groups again"
		}
		return ""
	}
}

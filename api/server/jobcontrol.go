package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/jobs"
)

// jobBackend is what a Backend also implements to show its jobs.
type jobBackend interface {
	Jobs() *jobs.Manager
}

var _ jobBackend = node{}

type jobService struct {
	keelstatepb.UnimplementedJobControlServer
	jobs *jobs.Manager
}

// ListJobs implements the JobControl service.
func (v *jobService) ListJobs(
	ctx context.Context, r *keelstatepb.ListJobsRequest,
) (*keelstatepb.ListJobsResponse, error) {
	listJobs := v.jobs.List
	if r.GetWithoutQuorum() {
		listJobs = v.jobs.ListWithoutQuorum
	}
	list, err := listJobs(ctx)
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.ListJobsResponse{Partial: list.Partial}
	for _, j := range list.Jobs {
		if r.GetKeyspace() == "" || r.GetKeyspace() == j.Keyspace {
			out.Jobs = append(out.Jobs, jobInfo(j))
		}
	}
	return out, nil
}

// DropJob implements the JobControl service.
func (v *jobService) DropJob(ctx context.Context, r *keelstatepb.DropJobRequest) (*keelstatepb.DropJobResponse, error) {
	j, err := v.jobs.Drop(ctx, jobs.Key{Keyspace: r.GetKeyspace(), State: r.GetState(), ID: r.GetId()}, r.GetDryRun())
	if err != nil {
		return nil, err
	}
	return &keelstatepb.DropJobResponse{Job: jobInfo(j)}, nil
}

func jobInfo(j *jobs.Job) *keelstatepb.JobInfo {
	out := &keelstatepb.JobInfo{Keyspace: j.Keyspace, State: j.State, Id: j.ID, Name: j.Name, Running: j.Running,
		StoredBytes: j.StoredBytes, RowsPerSecond: j.RowsPerSecond, ProgressMs: j.ProgressMs, Backup: j.Backup,
		BackupPointMs: j.BackupPointMs, Marks: uint32(j.Marks), UnreferencedMarks: uint32(j.UnreferencedMarks),
		OverdueTimerMs: j.OverdueTimerMs, Throttled: j.Throttled, Refused: j.Refused}
	for _, p := range j.Points {
		out.ResumePoints = append(out.ResumePoints, &keelstatepb.ResumePoint{Id: p.ID, Path: p.Path,
			Checkpoint: p.Checkpoint, StoredMs: p.StoredMs, Problem: p.Problem, MetadataBytes: uint64(p.MetadataBytes)})
	}
	for _, a := range j.Alerts {
		out.Alerts = append(out.Alerts, string(a.Kind))
	}
	return out
}

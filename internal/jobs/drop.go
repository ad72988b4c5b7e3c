package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// Drop releases the marks and resume points of a Flink job that has stopped, and returns the job as it
// was. Its branches have closed with their sessions. With dryRun it only checks.
func (m *Manager) Drop(ctx context.Context, key Key, dryRun bool) (*Job, error) {
	v, err := m.sync(ctx)
	if err != nil {
		return nil, err
	}
	l := m.surveyLeaders(ctx, v)
	if l.Partial {
		return nil, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: time.Second,
			Hint: "the leader of a shard did not answer, so the job may still run; see keelctl cluster status"}
	}
	at := slices.IndexFunc(l.Jobs, func(j *Job) bool { return j.Key == key && j.Flink() })
	if at < 0 {
		return nil, &base.Error{Cause: base.ErrNotFound, Field: "job", Ordinal: -1, Hint: fmt.Sprintf(
			"%.255q has no Flink job with the id %.64q; see keelctl job list", key.Keyspace+"/"+key.State, key.ID)}
	}
	job := l.Jobs[at]
	if err := checkDrop(job, l.Jobs); err != nil || dryRun {
		return job, err
	}
	r := newRemoval(v)
	for _, ids := range [][]string{slices.Collect(maps.Keys(job.part.Records)), job.orphans()} {
		for _, id := range ids {
			r.addPoint(job, id)
		}
	}
	for id := range job.part.Marks {
		r.addMark(job, id)
	}
	if err := m.remove(ctx, r); err != nil {
		return job, err
	}
	// Former leaders remember the job too. A node that misses this forgets it after restartGapMs.
	ctx, cancel := context.WithTimeout(ctx, staleTimeout)
	defer cancel()
	m.askAll(ctx, v, request{Dropped: key.ID})
	return job, nil
}

func checkDrop(job *Job, all []*Job) error {
	refuse := func(format string, args ...any) error {
		return &base.Error{Cause: base.ErrPrecondition, Field: "job", Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
	}
	if job.Running {
		return refuse("%s is running; cancel it in Flink first. If its TaskManagers were killed, "+
			"it counts as running until their sessions end, which takes a minute", job)
	}
	if job.looping() > patience {
		return refuse("%s keeps restarting, and each attempt needs these marks; cancel it in Flink first. "+
			"It counts as restarting for %v after its last attempt", job, duration(restartGapMs))
	}
	for _, other := range all {
		if other.mayRestoreFrom(job) {
			return refuse("%s has continued its state and has completed no checkpoint yet, so a restart needs "+
				"these marks; wait for its first checkpoint", other)
		}
	}
	return nil
}

// mayRestoreFrom reports whether j runs in the partitions of an earlier job without a checkpoint or a
// point of its own.
func (j *Job) mayRestoreFrom(earlier *Job) bool {
	if !j.Flink() || !j.Running || j.Keyspace != earlier.Keyspace || j.State != earlier.State || j.PointMs != 0 {
		return false
	}
	for _, m := range j.part.Marks {
		if m.Checkpoint == j.part.Completed {
			return false
		}
	}
	for lineage := range j.part.Lineages {
		if earlier.part.Lineages[lineage] {
			return true
		}
	}
	return false
}

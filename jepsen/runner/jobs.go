//go:build linux

package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/internal/job"
	"github.com/keelstate/keelstate/jepsen/internal/mixed"
	"github.com/keelstate/keelstate/jepsen/report"
)

// jobLimit bounds each call of a job.
const jobLimit = 3 * time.Minute

// allJobs are the names of the workloads that check themselves.
func allJobs() []string { return slices.Sorted(maps.Keys(mixed.Jobs)) }

func isJob(name string) bool { return slices.Contains(allJobs(), name) }

// recorded are the chosen workloads that leave a history, and jobs the others.
func (o *Options) recorded() []string { return slices.DeleteFunc(slices.Clone(o.Workloads), isJob) }

func (o *Options) jobs() []string {
	return slices.DeleteFunc(slices.Clone(o.Workloads), func(name string) bool { return !isJob(name) })
}

// slowedByJobs lengthens the time between checkpoints, which get a file for each of the jobs' dozens of states.
func (o *Options) slowedByJobs(d time.Duration) time.Duration {
	if len(o.jobs()) > 0 {
		return 4 * d
	}
	return d
}

// runningJob has a verdict once it has ended.
type runningJob struct {
	job.Job
	check.Result
}

type runningJobs []*runningJob

func (e *episode) startJobs(ctx context.Context) {
	for _, name := range e.jobs() {
		e.running = append(e.running, &runningJob{mixed.Jobs[name](), check.Result{Name: name}})
	}
	e.running.each(ctx, "at the start", func(ctx context.Context, j *runningJob) error {
		return j.Start(ctx, job.Env{Endpoints: e.fleet.Endpoints(), Prefix: fmt.Sprintf("e%d-%s", e.Number, j.Name),
			Seed: e.Seed, Dir: filepath.Join(e.Dir, report.NodesDir), Ctl: e.fleet.Ctl})
	})
}

// each calls all jobs that have not ended, side by side. An error ends its job.
func (all runningJobs) each(ctx context.Context, when string, call func(context.Context, *runningJob) error) {
	ctx, cancel := context.WithTimeout(ctx, jobLimit)
	defer cancel()
	var calls sync.WaitGroup
	for _, j := range all {
		if j.Verdict != "" {
			continue
		}
		calls.Go(func() {
			began := time.Now()
			err := call(ctx, j)
			if j.Elapsed += time.Since(began); err != nil {
				if j.Verdict, j.Text = check.Fail, when+": "+err.Error(); errors.Is(err, job.ErrUnproven) {
					j.Verdict = check.Unknown
				}
			}
			if j.Verdict != "" {
				j.Close()
			}
		})
	}
	calls.Wait()
}

func (all runningJobs) at(ctx context.Context, m job.Moment) {
	all.each(ctx, string(m), func(ctx context.Context, j *runningJob) error { return j.At(ctx, m) })
}

// abandon ends the jobs that still run, without a proof.
func (all runningJobs) abandon(why string) {
	all.each(context.Background(), why, func(context.Context, *runningJob) error { return job.ErrUnproven })
}

func (all runningJobs) finish(ctx context.Context) (results []check.Result) {
	all.each(ctx, "at the end", func(ctx context.Context, j *runningJob) (err error) {
		if j.Text, err = j.Finish(ctx); err == nil {
			j.Verdict = check.Pass
		}
		return err
	})
	for _, j := range all {
		results = append(results, j.Result)
	}
	return results
}

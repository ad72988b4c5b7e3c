//go:build linux

package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/internal/flinkjob"
	"github.com/keelstate/keelstate/jepsen/internal/job"
	"github.com/keelstate/keelstate/jepsen/internal/mixed"
	"github.com/keelstate/keelstate/jepsen/report"
)

// jobLimit bounds each call of a job.
const jobLimit = 3 * time.Minute

// flink names the job that needs Java, and resident the one that keeps a constant live set.
const flink, resident = "flink", "resident"

// allJobs are the names of the workloads that check themselves.
func allJobs() []string { return append(slices.Sorted(maps.Keys(mixed.Jobs)), flink) }

func isJob(name string) bool { return slices.Contains(allJobs(), name) }

// recorded are the chosen workloads that leave a history, and jobs the others.
func (o *Options) recorded() []string { return slices.DeleteFunc(slices.Clone(o.Workloads), isJob) }

func (o *Options) jobs() []string {
	return slices.DeleteFunc(slices.Clone(o.Workloads), func(name string) bool { return !isJob(name) })
}

// pace is how often the harness does what costs a file, or a part of one, for each state.
type pace struct{ checkpoint, checkpointTimeout, verify, retune, compaction time.Duration }

// pace is slower beside jobs, which have dozens of states.
func (o *Options) pace() pace {
	if len(o.jobs()) > 0 {
		return pace{15 * time.Second, 40 * time.Second, 5 * time.Second, 3 * time.Second, 20 * time.Second}
	}
	return pace{checkpointInterval, checkpointTimeout, readPause, 300 * time.Millisecond, time.Second}
}

// findFlink leaves that workload out if the machine cannot run it, unless it was named.
func (r *run) findFlink(named bool) (err error) {
	if !slices.Contains(r.Workloads, flink) {
		return nil
	}
	given := flinkjob.Setup{Home: r.FlinkHome, BackendJar: r.FlinkJar, JobJar: r.FlinkJobJar}
	if r.flink, err = flinkjob.Find(given); err == nil {
		return nil
	}
	if named || given != (flinkjob.Setup{}) {
		return usage("the workload flink cannot run here: %v", err)
	}
	r.Workloads = slices.DeleteFunc(r.Workloads, func(name string) bool { return name == flink })
	r.report.Options = r.texts()
	r.lacks("the workload flink", err)
	return nil
}

func (r *run) newJob(name string) job.Job {
	if name == flink {
		return flinkjob.New(r.flink)
	}
	return mixed.Jobs[name]()
}

// runningJob has a verdict once it has ended.
type runningJob struct {
	job.Job
	check.Result
	handover json.RawMessage
}

type runningJobs []*runningJob

func (e *episode) startJobs(ctx context.Context) {
	for _, name := range e.jobs() {
		e.running = append(e.running, &runningJob{e.newJob(name), check.Result{Name: name}, e.report.Handovers[name]})
	}
	start := func(ctx context.Context, j *runningJob) error {
		return j.Start(ctx, job.Env{Endpoints: e.fleet.Endpoints(), Prefix: fmt.Sprintf("e%d-%s", e.Number, j.Name),
			Seed: e.Seed, Rate: e.Rate, Dir: filepath.Join(e.Dir, report.NodesDir), Ctl: e.fleet.Ctl,
			Handover: &j.handover})
	}
	for _, first := range []bool{true, false} { // Flink needs the processors to start
		others := func(j *runningJob) bool { return (j.Name == flink) != first }
		slices.DeleteFunc(slices.Clone(e.running), others).each(ctx, "at the start", start)
	}
}

// handOver puts into the report what the next episode, or run, has to know.
func (e *episode) handOver() {
	e.report.Damage = e.hits.texts()
	for _, j := range e.running {
		if j.handover != nil {
			e.report.Handovers[j.Name] = j.handover
		}
	}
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

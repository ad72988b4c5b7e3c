//go:build linux

package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/host"
	"github.com/keelstate/keelstate/jepsen/internal/job"
	"github.com/keelstate/keelstate/jepsen/report"
)

// rootlessEpisode runs one episode that needs no root. It must pass, with every fault injected and every look taken.
func rootlessEpisode(t *testing.T, engine, workloads, faults string) {
	o := options(t)
	o.Engine, o.Workloads, o.Faults = engine, strings.Fields(workloads), strings.Fields(faults)
	o.EachFault, o.Duration, o.Net, o.Disk = true, time.Second, host.NetLoopback, host.DiskPlain
	o.Rate, o.Keys, o.Batch, o.Clients, o.Workers = 20, 8, 6, 2, 3
	rep, err := Run(t.Context(), o)
	must(t, err)
	var results []string
	for _, res := range rep.Episodes[0].Results {
		t.Logf("%s: %s: %s", res.Name, res.Verdict, res.Text)
		results = append(results, res.Name)
	}
	for _, name := range append(rep.Looked(), o.Workloads...) {
		if !slices.Contains(results, name) {
			t.Errorf("there is no verdict on %s", name)
		}
	}
	if totals := rep.Totals(); rep.Verdict != check.Pass || totals.Injections < len(o.Faults) || totals.Skipped > 0 {
		timeline, _ := os.ReadFile(filepath.Join(o.Dir, report.TimelineFile))
		t.Errorf("%s with %s: %s\n%s", rep.Verdict, totals.FaultText(), rep.Text, timeline)
	}
}

// TestCrashMixed is the short form of make mixed and make rescale.
func TestCrashMixed(t *testing.T) {
	for _, c := range []struct{ engine, workloads, faults string }{
		{"mem", "register list map bank session broadcast branch ttl features stream",
			"crash-after-split missed-move crash-after-merge node-remove kill-zone rollback"},
		{"rocks", "counter stream partitions quota garbage",
			"crash-after-split node-replace crash-after-merge rollback"},
	} {
		t.Run(c.engine, func(t *testing.T) {
			t.Parallel()
			rootlessEpisode(t, c.engine, c.workloads, c.faults)
		})
	}
}

func TestFlinkAsAWorkload(t *testing.T) {
	rootlessEpisode(t, "rocks", "flink", "crash-after-split rollback")
}

func TestAWorkloadThatCannotRunIsNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	r := &run{Options: Options{Everything: true, Disk: host.DiskPlain}, report: &report.Run{}}
	r.ensureDefaults()
	if err := r.findFlink(true); !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), "make java-tools") {
		t.Errorf("when it is named: %v", err)
	}
	must(t, r.findFlink(false))
	if looked := r.report.Looked(); slices.Contains(looked, flink) || !slices.Contains(looked, "stream") ||
		!strings.Contains(fmt.Sprint(r.report.Missing), "the workload flink: java") {
		t.Errorf("%v are looked at, and %q are missing", looked, r.report.Missing)
	}
}

func TestNewKindsRunOnlyWhenAskedFor(t *testing.T) {
	for _, c := range []struct {
		Options
		want string
	}{
		{Options{}, "3 4000 false false false false"},
		{Options{Checkpoints: true, Rollback: true}, "3 4000 false true false false"},
		{Options{Everything: true}, "4 200 true true true true"},
		{Options{Everything: true, Without: []string{"rollback"}, Nodes: 5}, "5 200 true true false true"},
		{Options{Everything: true, Faults: []string{"kill"}}, "3 200 false true false true"},
		{Options{Faults: []string{"kill", "split"}}, "4 4000 true false false false"},
		{Options{Faults: []string{"rollback"}, Workloads: []string{"stream"}}, "3 200 false true true true"},
	} {
		c.ensureDefaults()
		got := fmt.Sprint(c.Nodes, c.Rate, c.rescales(), c.Checkpoints, c.rollsBackUnderLoad(), len(c.jobs()) > 0)
		if got != c.want || len(c.recorded()) == 0 {
			t.Errorf("%+v: got %s, want %s", c.Options, got, c.want)
		}
	}
}

// scriptedJob returns its error at the first moment.
type scriptedJob struct {
	job.Job
	err   error
	calls []string
}

func (s *scriptedJob) At(context.Context, job.Moment) error {
	s.calls = append(s.calls, "at")
	return s.err
}

func (s *scriptedJob) Finish(context.Context) (string, error) {
	s.calls = append(s.calls, "finish")
	return "all is well", nil
}

func (s *scriptedJob) Close() { s.calls = append(s.calls, "close") }

func TestOnlyAFinishedJobPasses(t *testing.T) {
	for _, c := range []struct {
		err       error
		abandoned bool
		want      string
	}{
		{nil, false, "pass all is well [at finish close]"},
		{nil, true, "unknown no savepoint: nothing is proved [at close]"},
		{errors.New("wrong"), true, "fail after healing: wrong [at close]"},
		{job.ErrUnproven, false, "unknown after healing: nothing is proved [at close]"},
	} {
		j := &scriptedJob{err: c.err}
		all := runningJobs{{Job: j}}
		if all.at(t.Context(), job.Healed); c.abandoned {
			all.abandon("no savepoint")
		}
		res := all.finish(t.Context())[0]
		if got := fmt.Sprintf("%s %s %v", res.Verdict, res.Text, j.calls); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

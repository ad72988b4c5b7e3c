//go:build linux

package runner

import (
	"context"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/host"
	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/jepsen/report"
	"github.com/keelstate/keelstate/jepsen/workload"
)

// TestCrashDirectoryMistakes is an episode with each mistake once, in place of a timed
// schedule. A long run adds a schedule that mixes them with other faults.
func TestCrashDirectoryMistakes(t *testing.T) {
	o := options(t)
	o.Faults, o.Workloads = []string{"clone", "old-copy", "truncated-log"}, append(allWorkloads(), workload.TTL)
	t.Run("each once", func(t *testing.T) { eachFaultOnce(t, o) })
	if os.Getenv("KEELSTATE_LONG") == "" {
		return
	}
	o.Dir, o.Duration, o.Episode = t.TempDir(), 90*time.Second, 45*time.Second
	o.Faults = append(o.Faults, "kill", "pause", "clock")
	if host.Detect().Has(host.CapFuse) {
		o.Faults = append(o.Faults, "lying-fsync", "power-loss")
	}
	rep, err := Run(t.Context(), o)
	must(t, err)
	if rep.Verdict != check.Pass {
		t.Errorf("%s: %s", rep.Verdict, rep.Text)
	}
}

func eachFaultOnce(t *testing.T, o Options) {
	ctx := t.Context()
	o.Dir, o.Net, o.Disk, o.Keys = t.TempDir(), host.NetLoopback, host.DiskPlain, 8
	o.Batch = 4 // a batch is concurrent, and the checker is exponential in the concurrent operations on a key
	o.Note = nil
	o.ensureDefaults()
	r := &run{Options: o, start: time.Now(), hits: hits{}, report: &report.Run{}}
	defer func() { must(t, r.close()) }()
	must(t, r.open())
	must(t, r.found(ctx))
	e := &episode{run: r, Episode: &report.Episode{Number: 1, Seed: o.Seed, History: report.EpisodesDir + "/00001.jsonl"}}
	defer e.leave()
	must(t, e.prepare(ctx))

	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { workload.Drive(working, e.workloads, e.Workers) })
	for _, f := range r.faults {
		in, err := f.Inject(ctx, rand.New(rand.NewPCG(o.Seed, 0)))
		must(t, err)
		must(t, in.Heal(ctx))
		t.Logf("after %s: %s; %s", time.Since(r.start).Round(time.Second), in.Description, in.Outcome)
		if rejoined := strings.Contains(in.Outcome, "rejoin"); rejoined != (f.Kind() == nemesis.KindOldCopy) {
			t.Errorf("%s: rejoined is %v", f.Name(), rejoined)
		}
		e.count([]nemesis.Record{{Name: f.Name(), Kind: f.Kind(), Targets: in.Targets, Violation: in.Violation}})
	}
	stop()
	wg.Wait()

	e.Results = append(e.Results, e.heal(ctx).results(e.shards)...)
	e.final(ctx)
	must(t, e.rec.Close())
	must(t, e.file.Close())
	must(t, e.judge(t.Context()))
	for _, res := range e.Results {
		if t.Logf("%s: %s", res.Name, res.Text); res.Verdict != check.Pass {
			t.Errorf("%s: %s", res.Name, res.Verdict)
		}
	}
}

func TestViolationFailsTheEpisode(t *testing.T) {
	e := &episode{run: &run{hits: hits{}}, Episode: &report.Episode{}}
	e.count([]nemesis.Record{{Name: "clone", Kind: nemesis.KindClone, Violation: "it still runs"}})
	if e.Judge(); e.Verdict != check.Fail {
		t.Errorf("%s: %+v", e.Verdict, e.Results)
	}
}

func TestRefusalNeedsAFaultThatSetTheDirectoryBack(t *testing.T) {
	for _, c := range []struct {
		kind    nemesis.Kind
		refused bool
		want    check.Verdict
	}{
		{nemesis.KindOldCopy, true, check.Pass},
		{nemesis.KindLyingFsync, true, check.Pass},
		{nemesis.KindOldCopy, false, check.Fail},
		{nemesis.KindClone, true, check.Fail},
		{nemesis.KindPowerLoss, true, check.Fail},
		{nemesis.KindFullDisk, true, check.Fail},
	} {
		if got := judgeDeaths([]host.Death{{Node: "n1", Code: exitFailed, Refused: c.refused}}, hits{"n1": {c.kind}}); got.Verdict != c.want {
			t.Errorf("%+v: %s", c, got.Text)
		}
	}
}

//go:build linux

package runner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/host"
	"github.com/keelstate/keelstate/jepsen/internal/growth"
	"github.com/keelstate/keelstate/jepsen/report"
)

// TestCrashContinuedRunFindsALeak is the short form of make endurance.
func TestCrashContinuedRunFindsALeak(t *testing.T) {
	o := options(t)
	o.Nodes, o.Workloads, o.Faults = 1, []string{"counter", "broadcast", resident}, []string{"split"}
	o.EachFault, o.Duration, o.Net, o.Disk = true, time.Second, host.NetLoopback, host.DiskPlain
	o.Keys, o.Batch, o.KeepData, o.NodeEnv = 8, 6, true, []string{"GOMAXPROCS=6"}
	first, err := Run(t.Context(), o)
	if must(t, err); first.Verdict != check.Pass || first.Handovers[resident] == nil {
		t.Fatalf("%s with %s: %s", first.Verdict, first.Handovers, first.Text)
	}

	o.Continue, o.Dir, o.Seed, o.Nodes, o.CheckGrowth = o.Dir, o.Dir+"-next", o.Seed+1, 0, true
	o.Note = func(line string) {
		t.Log(line)
		plant := func(after, file string, size int64) {
			if strings.HasPrefix(line, after) {
				data, _ := filepath.Glob(filepath.Join(o.Dir, report.NodesDir, "*/n1/disk/data"))
				must(t, os.WriteFile(filepath.Join(data[0], file), nil, 0o600))
				must(t, os.Truncate(filepath.Join(data[0], file), size))
			}
		}
		plant("episode 2 ", "raftlog.damaged-1", 320<<20) // if it stayed, it would hide the leak
		plant("episode 3 ", "leak", 32<<20)
	}
	next, err := Run(t.Context(), o)
	must(t, err)
	if !strings.HasPrefix(next.Text, "episode 4: growth: ") || !strings.Contains(next.Text, "bytes on disk") ||
		next.Verdict != check.Fail {
		t.Errorf("%s: %s", next.Verdict, next.Text)
	}
	for _, e := range next.Episodes {
		for _, res := range e.Results {
			if res.Name != growth.Name && res.Verdict != check.Pass ||
				res.Name == "rest" && res.Text != "measured with 2 shards; a node has 3 compaction threads" {
				t.Errorf("episode %d: %s: %s: %s", e.Number, res.Name, res.Verdict, res.Text)
			}
		}
	}
	page, err := os.ReadFile(filepath.Join(o.Dir, report.PageFile))
	if must(t, err); !strings.Contains(string(page), "At rest: goroutines") {
		t.Error("the page does not draw the measurements")
	}
}

func TestOnlyTheSameClusterIsContinued(t *testing.T) {
	for want, change := range map[string]func(*Options, *report.Run){
		"":                      func(*Options, *report.Run) {},
		"the folder of a run":   func(o *Options, _ *report.Run) { o.Continue += "/nodes" },
		"has not passed":        func(_ *Options, r *report.Run) { r.Verdict = check.Unknown },
		"--keep-data":           func(o *Options, _ *report.Run) { must(t, os.RemoveAll(o.Continue+"/nodes")) },
		"--disk plain or fault": func(_ *Options, r *report.Run) { r.Disk = "tmpfs" },
		"which addresses":       func(_ *Options, r *report.Run) { r.Subnet = "" },
		"--nodes 5, not 3":      func(o *Options, _ *report.Run) { o.Nodes = 3 },
		"--net namespaces":      func(o *Options, _ *report.Run) { o.Net = host.NetLoopback },
		"--engine rocks":        func(o *Options, _ *report.Run) { o.Engine = "mem" },
		"at least 8":            func(o *Options, _ *report.Run) { o.First = 7 },
		"add --checkpoints":     func(o *Options, _ *report.Run) { o.Checkpoints = false },
		"--store-binary":        func(o *Options, _ *report.Run) { o.StoreBinary = "" },
	} {
		dir := t.TempDir()
		o := Options{Continue: dir, Net: host.NetAuto, Checkpoints: true, StoreBinary: "s3"}
		run := report.Run{Nodes: 5, Shards: 3, Net: "namespaces", Subnet: "10.200.1", Disk: "fault", Done: true,
			Verdict: check.Pass, Episodes: []report.Episode{{Number: 7}},
			Options: map[string]string{"store-binary": "s3"}}
		must(t, os.MkdirAll(filepath.Join(dir, "nodes/keelj-1-1"), 0o755))
		change(&o, &run)
		must(t, run.Save(dir))
		_, err := o.inherit()
		if want == "" && (err != nil || !slices.Equal([]int{o.Nodes, o.Shards, o.First}, []int{5, 3, 8})) ||
			want != "" && (!errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), want)) {
			t.Errorf("want %q, got %v with %+v", want, err, o)
		}
	}
}

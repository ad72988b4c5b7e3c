//go:build compat

package crashtest

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/compat"
)

// The flights jobs of both releases run through the whole upgrade.
func TestCompatRollingUpgrade(t *testing.T) { compat.Each(t, upgradeFrom) }

func upgradeFrom(t *testing.T, b compat.Baseline) {
	baseline := built(b)
	current.program(t, "node")
	current.program(t, "flights")
	// While this tree has no newer cluster version, there is nothing to finalize and nobody to lock out.
	raises := newestClusterVersion(t) > b.ClusterVersion
	o := operator{placeNodes(t, baseline.program(t, "node"), "rocks"), current}
	o.args = []string{"--object-store=file://" + filepath.Join(o.root(), "objects")}
	for i := range o.n {
		o.start(i)
	}
	operator{o.nodes, baseline}.do(strings.Join(o.initArgs(4), " "))
	o.healthy()
	oldJob, newJob := startFlights(o.nodes, baseline), startFlights(o.nodes, current)
	step := func(name string, do func()) {
		t.Log(name)
		oldJob.during(func() { newJob.during(do) })
	}
	expectFinalizeWaitsFor := func(node string) {
		if raises {
			o.expectRefusal("cluster upgrade finalize --yes", node)
		} else {
			o.do("cluster upgrade finalize --yes")
		}
	}

	step("checkpoint on the baseline", func() { o.do("checkpoint create") })
	step("upgrade n1", func() { o.restartAs(0, current) })
	step("upgrade n2", func() {
		o.restartAs(1, current)
		expectFinalizeWaitsFor("n3")
		o.do("shard transfer 1 --to n1")
		o.do("shard compact 1") // so that the downgrade reads files written by this tree
		o.do("checkpoint create")
		o.agree()
	})
	step("upgrade n3", func() {
		o.restartAs(2, current)
		if b.ClusterVersion == 1 {
			o.expectRefusal("node rejoin n3 --yes", "keelctl cluster upgrade finalize")
		}
	})
	step("downgrade n1", func() {
		o.restartAs(0, baseline)
		expectFinalizeWaitsFor("n1")
		o.agree()
	})
	step("upgrade n1 again and finalize", func() {
		o.restartAs(0, current)
		o.do("cluster upgrade finalize --yes")
		o.do("cluster upgrade status")
	})
	dir := o.n[1].Dir
	step("start the baseline after finalizing", func() {
		o.terminate(1)
		noError(t, os.CopyFS(dir+".stale", os.DirFS(dir)))
		if raises {
			o.expectFailedStart(1, baseline, "version")
		} else {
			o.startAs(1, baseline)
			o.healthy()
			o.terminate(1)
		}
		o.startAs(1, current)
		o.healthy()
	})
	step("start a stale copy of n2", func() {
		o.terminate(1)
		noError(t, os.Rename(dir, dir+".real"))
		noError(t, os.Rename(dir+".stale", dir))
		o.expectFailedStart(1, current, "keelctl node rejoin")
		noError(t, os.RemoveAll(dir))
		noError(t, os.Rename(dir+".real", dir))
		o.startAs(1, current)
		o.healthy()
	})

	oldJob.finish()
	newJob.finish()
	o.agree()
	o.do("shard scrub")
	o.do("shard compact 1")
	o.terminate(0)
	expectNativeParts(t, o.n[0].Dir)
}

// newestClusterVersion returns the version at which this tree starts a new cluster.
func newestClusterVersion(t *testing.T) int {
	o := singleNode(t, current, current, "mem")
	o.start(0)
	defer o.kill(0)
	o.do("cluster init --shards 1 --nodes n1=" + o.n[0].Raft)
	return o.clusterVersion()
}

func (o operator) clusterVersion() int {
	var status struct{ ClusterVersion int }
	o.decode("cluster upgrade status", &status)
	if status.ClusterVersion == 0 {
		o.t.Fatal("keelctl cluster upgrade status names no cluster version")
	}
	return status.ClusterVersion
}

// A cluster without a majority cannot finalize an upgrade, so the survivor's new
// program must recover it from what the baseline wrote.
func TestCompatRecoveryOfAnOldCluster(t *testing.T) {
	compat.Each(t, func(t *testing.T, b compat.Baseline) {
		if b.ClusterVersion < 3 {
			return
		}
		o := operator{placeNodes(t, built(b).program(t, "node"), "rocks"), built(b)}
		o.args = []string{"--object-store=file://" + filepath.Join(o.root(), "objects")}
		for i := range o.n {
			o.start(i)
		}
		o.do(strings.Join(o.initArgs(2), " "))
		o.healthy()
		o.writeRound(b, 1)
		want := o.content(b)
		o.agree()
		for i := range o.n {
			o.kill(i)
		}

		o.tools, o.endpoints = current, o.endpoints[:1]
		o.startAs(0, current)
		o.do("cluster recover --lost n2,n3 --yes")
		if got := o.content(b); !slices.Equal(got, want) {
			t.Errorf("content:\n%s\nthe baseline had:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		o.expectHiddenParts(b, 1)
	})
}

func (o operator) startAs(i int, r release) {
	o.program = r.program(o.t, "node")
	o.start(i)
}

func (o operator) restartAs(i int, r release) {
	o.t.Helper()
	o.terminate(i)
	o.startAs(i, r)
	o.healthy()
}

func (o operator) terminate(i int) {
	o.t.Helper()
	o.signal(i, syscall.SIGTERM)
	o.expectExit(i, 0)
}

func (o operator) expectExit(i, want int) {
	o.t.Helper()
	n := o.n[i]
	select {
	case <-n.Done():
	case <-time.After(90 * time.Second):
		o.t.Fatalf("%s is still running, want exit %d", n.ID, want)
	}
	state := n.Cmd.ProcessState
	n.up = false
	if state.ExitCode() != want {
		o.t.Fatalf("%s: %v, want exit %d", n.ID, state, want)
	}
}

// expectFailedStart starts a node that must exit with message in its last line.
func (o operator) expectFailedStart(i int, r release, message string) {
	o.t.Helper()
	o.startAs(i, r)
	o.expectExit(i, 1)
	log, err := os.ReadFile(o.n[i].Log)
	noError(o.t, err)
	log = bytes.TrimSpace(log)
	last := string(log[bytes.LastIndexByte(log, '\n')+1:])
	o.t.Log(last)
	if !strings.Contains(last, message) {
		o.t.Fatalf("%s exited without naming %q", o.n[i].ID, message)
	}
}

func (o operator) expectRefusal(command, message string) {
	o.t.Helper()
	if r := o.try(command); r.code != 4 || !strings.Contains(r.stderr, message) {
		o.t.Errorf("keelctl %s: exit %d, want 4 and %q in:\n%s", command, r.code, message, r.stderr)
	}
}

// expectNativeParts reads from RocksDB's own files that a stopped node ran with the
// native merge operators, hash memtables and filters.
func expectNativeParts(t *testing.T, dir string) {
	t.Helper()
	missing := map[string]string{ // text, and the files to find it in
		"memtable_factory: keelstate.memtables.v1": "LOG",
		".point.sum128.":       "MANIFEST-*",
		"keelstate.merge.1.v1": "*.sst",
		"keelstate.filters.v1": "*.sst",
		"partitionedfilter.":   "*.sst",
	}
	noError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		for text, pattern := range missing {
			if ok, _ := filepath.Match(pattern, d.Name()); ok && bytes.Contains(content, []byte(text)) {
				delete(missing, text)
			}
		}
		return err
	}))
	if len(missing) > 0 {
		t.Errorf("not found in the stores: %v", missing)
	}
}

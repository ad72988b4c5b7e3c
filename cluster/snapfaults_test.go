package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// emptyLogs replaces both logs of the nodes by snapshots.
func (k *kit) emptyLogs(nodes ...int) {
	k.t.Helper()
	for _, i := range nodes {
		k.Eventually("the logs are cut", func() error {
			if err := k.level(i); err != nil {
				return err
			}
			return errors.Join(k.Node(i).CutShardLog(k.ctx(), 1), k.Node(i).CompactSystem())
		})
	}
}

// checkCatchesUp writes to the shard and the metadata, and waits for both on a node.
func (k *kit) checkCatchesUp(node int) {
	k.t.Helper()
	k.mustWrite(k.put("later", "1"))
	k.Eventually("the node has new metadata", func() error {
		_, _, _, err := k.Node(node).OpenSession(k.ctx(), 0)
		return err
	})
	k.Eventually("the node has caught up", func() error { return errors.Join(k.level(node), k.votes(node)) })
	k.checkHashes()
}

// failingInstall fails to open the first store that is built from a snapshot.
type failingInstall struct {
	engine.Driver
	failed *atomic.Bool
}

func (d failingInstall) Open(dir string) (engine.Store, error) {
	if filepath.Base(dir) == "store-2" && d.failed.CompareAndSwap(false, true) {
		return nil, errors.New("too many open files")
	}
	return d.Driver.Open(dir)
}

func TestFailedSnapshotRestoreIsRepeated(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var failed atomic.Bool
		k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) { o.Driver = failingInstall{o.Driver, &failed} }})
		f := k.follower()
		k.Stop(f)
		k.mustWrite(k.add("s", 1))
		k.emptyLogs(k.Running()...)
		k.Start(f)
		k.checkCatchesUp(f)
		if gen := k.generation(f); !failed.Load() || gen != 1 {
			t.Fatalf("a restore failed: %v; generation %d, want 1", failed.Load(), gen)
		}
	})
}

func TestConflictingTailBeyondASnapshotIsReplaced(t *testing.T) {
	for _, g := range []base.GroupID{base.SystemGroup, 1} {
		simulatedRun(t, g.String(), func(t *testing.T) {
			k := newKit(t, testcluster.Options{})
			k.mustWrite(k.add("s", 1))
			var old int
			k.Eventually("an isolated leader has a long tail", func() error {
				k.Net.HealAll()
				old = k.Leader(g)
				k.Net.Isolate(string(testcluster.ID(old)), string(testcluster.ID((old+1)%3)), string(testcluster.ID((old+2)%3)))
				return k.Node(old).GrowLogTail(g, 500)
			})
			k.Stop(old)
			k.Net.HealAll()
			k.otherLeader(g, old)
			k.mustWrite(k.add("s", 1))
			k.emptyLogs(k.Running()...)
			k.Start(old)
			k.checkCatchesUp(old)
		})
	}
}

// loseFiles deletes what the patterns match below a node's directory. "R" stands
// for the replica's directory. A pattern that ends in "!" empties files instead.
func (k *kit) loseFiles(node int, patterns string) {
	k.t.Helper()
	for _, p := range strings.Fields(strings.ReplaceAll(patterns, "R/", "groups/1/*/")) {
		p, truncate := strings.CutSuffix(p, "!")
		for _, path := range mustGlob(k.t, filepath.Join(k.Dir(node), p)) {
			if !truncate {
				remove(k.t, path)
			} else if err := os.Truncate(path, 0); err != nil {
				k.t.Fatal(err)
			}
		}
	}
}

func TestLostFilesAreRepairedAtStart(t *testing.T) {
	eachEngineInRealTime(t, func(t *testing.T, e string) {
		losses := []string{
			"R/store-* R/snapshots/*/files/* system/*/snapshots/*/state.bin",
			"R/CURRENT R/store-* R/snapshots/*/files system/*/snapshots/*/meta.json",
			"R/store-*/*! R/snapshots/*/files system/*/snapshots/*/state.bin!",
			"R/store-* R/snapshots/*/files/*! system",
			"R/store-* R/snapshots/*/MANIFEST",
			"R/store-* R/snapshots",
		}
		if e == "rocks" {
			losses = append(losses[:1], "R/store-*/*.sst R/snapshots/*/files/*.sst", "R/store-*/MANIFEST* R/snapshots/*/files", "R/store-*/CURRENT R/snapshots/*/files/CURRENT")
		}
		for i, lost := range losses {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				t.Parallel()
				t.Log("lost:", lost)
				k := newKit(t, testcluster.Options{Engine: e})
				k.mustWrite(k.add("s", 1))
				f := k.follower()
				k.emptyLogs(f)
				k.Stop(f)
				k.loseFiles(f, lost)
				k.Start(f)
				k.checkCatchesUp(f)
				if k.generation(f) == 1 {
					t.Fatal("a replica that lost acknowledged entries kept its id")
				}
			})
		}
	})
}

func TestLostSnapshotsOfRunningNodesAreReplaced(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) { o.SnapshotCheckInterval = 0 }}) // the default
		f := k.follower()
		k.Stop(f)
		k.declare() // changes the metadata
		k.mustWrite(k.add("s", 1))
		k.emptyLogs(k.Running()...)
		for _, i := range k.Running() {
			k.loseFiles(i, "R/snapshots/*/files system/*/snapshots/*/state.bin")
		}
		k.Start(f)
		k.checkCatchesUp(f)
	})
}

package cluster_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// noBallast keeps data directories small enough to copy.
func noBallast(_ int, o *cluster.Options) {
	o.DiskSpace = func(string) (cluster.DiskSpace, error) { return cluster.DiskSpace{Free: 1 << 30}, nil }
}

func newCopyKit(t *testing.T, nodes int) *kit {
	t.Helper()
	k := newKit(t, testcluster.Options{Nodes: nodes, Configure: noBallast})
	k.mustWrite(k.put("k", "first"))
	k.waitHealthy()
	return k
}

func (k *kit) problems() string {
	st, err := k.Node(k.Running()[0]).Status(k.ctx())
	if err != nil {
		return err.Error()
	}
	return strings.Join(st.Problems, "; ")
}

func (k *kit) waitHealthy() {
	k.t.Helper()
	k.Eventually("the cluster is healthy", func() error {
		if p := k.problems(); p != "" {
			return errors.New(p)
		}
		return nil
	})
}

// image copies a node's directory, again if a running node renames a file under it.
func (k *kit) image(node int) (dir string) {
	k.t.Helper()
	k.Eventually("the directory is copied", func() error {
		dir = k.t.TempDir()
		return os.CopyFS(dir, os.DirFS(k.Dir(node)))
	})
	return dir
}

// oldCopy copies a stopped node's directory and lets the node run on.
func (k *kit) oldCopy(node int) string {
	k.t.Helper()
	k.Stop(node)
	dir := k.image(node)
	k.Start(node)
	k.waitHealthy()
	return dir
}

func (k *kit) wantStale(err error) {
	k.t.Helper()
	if !errors.Is(err, cluster.ErrStaleDirectory) || !strings.Contains(err.Error(), "keelctl node rejoin") {
		k.t.Fatalf("got %v, want a refusal that says how to rejoin", err)
	}
}

// exitsStale waits until a running node asks to exit.
func (k *kit) exitsStale(node int) {
	k.t.Helper()
	eventually(k.t, "the node exits", func() bool { return k.Fatal(node) != nil })
	k.wantStale(k.Fatal(node))
	k.Stop(node)
}

// refusedStale starts a node that must be refused, and reports whether that happened
// before it started. On a stalled machine the probe may time out.
func (k *kit) refusedStale(node int) (atStart bool) {
	k.t.Helper()
	if err := k.TryStart(node); err != nil {
		k.wantStale(err)
		return true
	}
	k.exitsStale(node)
	return false
}

func (k *kit) rejoin(node int) {
	k.t.Helper()
	k.Eventually("the node has rejoined", func() error {
		k.Stop(node)
		if _, err := k.Node(k.Running()[0]).AllowRejoin(k.ctx(), testcluster.ID(node), false); err != nil {
			return err
		}
		if err := k.TryStart(node); err != nil {
			return err
		}
		if k.Node(node).Identity().History.Epoch == 0 {
			return errors.New("its probe was not answered")
		}
		return nil
	})
	k.waitHealthy()
}

func (k *kit) wantValue(want string) {
	k.t.Helper()
	if got := k.value("k"); got != want {
		k.t.Fatalf("k is %q, want %q", got, want)
	}
}

func fileSums(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	sums := map[string][32]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		raw, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(raw)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sums
}

// CL8: the only node that is up never got the write, and the copy has lost it.
func TestOldCopyFormsNoQuorumWithoutAnAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(k *kit){
		"witness first": func(k *kit) {
			k.Start(2)
			before := fileSums(k.t, k.Dir(1))
			if k.refusedStale(1) && !maps.Equal(before, fileSums(k.t, k.Dir(1))) {
				k.t.Error("the refused process changed its directory")
			}
		},
		"copy first, after more starts than the original": func(k *kit) {
			for range 8 {
				k.Restart(1)
			}
			k.Start(2)
			k.exitsStale(1)
		},
		"without its history file": func(k *kit) {
			remove(k.t, filepath.Join(k.Dir(1), "BOOTS"))
			k.Start(2)
			k.refusedStale(1)
		},
		"without its log": func(k *kit) {
			remove(k.t, filepath.Join(k.Dir(1), "raftlog"))
			k.Start(2)
			k.refusedStale(1)
		},
	} {
		simulatedRun(t, name, func(t *testing.T) {
			k := newCopyKit(t, 3)
			old := k.oldCopy(1)
			k.Stop(2)
			k.mustWrite(k.put("k", "acknowledged"))
			k.Stop(0)
			k.Stop(1)
			current := k.image(1)
			replace(t, k.Dir(1), old)
			start(k)
			k.Start(0)
			k.wantValue("acknowledged")
			k.refusedStale(1)
			if p := k.problems(); !strings.Contains(p, "keelctl node rejoin n2") {
				t.Errorf("the status says %q", p)
			}

			k.rejoin(1)
			k.checkHashes()
			if gen := k.generation(1); gen < 2 {
				t.Errorf("the rejoined replica kept generation %d", gen)
			}
			k.Stop(0)
			k.wantValue("acknowledged")
			k.Stop(1)
			replace(t, k.Dir(1), current)
			k.refusedStale(1)
		})
	}
}

// The copy's IDENTITY lists generation 1, and the cluster has moved on to 2. An empty
// replica under that id would vote without what it had acknowledged.
func TestRejoinReusesNoReplicaIDThatTheCopyNeverKnew(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 3)
		old := k.oldCopy(1)
		k.Stop(1)
		remove(t, filepath.Join(k.Dir(1), "raftlog"))
		k.Start(1)
		k.waitHealthy()
		shard, system := k.generation(1), k.Node(1).Identity().SystemGeneration
		k.Stop(1)
		replace(t, k.Dir(1), old)
		k.rejoin(1)
		if id := k.Node(1).Identity(); id.Replicas[1] <= shard || id.SystemGeneration <= system {
			t.Fatalf("generations %d and %d were in use; now %+v", shard, system, id)
		}
		k.checkHashes()
	})
}

func TestRejoinIsRefusedWhereItCouldLoseData(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Shards: 3, Replication: 1})
		rejoin := func(node base.NodeID) func() error {
			return func() error { _, err := k.Node(0).AllowRejoin(k.ctx(), node, true); return err }
		}
		k.refuses("not a member", rejoin("n9"))
		k.refuses("is running", rejoin("n2"))
		k.Stop(1)
		k.refuses("no quorum without", rejoin("n2"))
	})
}

// runClone runs a second n2 on another host until it is refused.
func (k *kit) runClone(dir string) error {
	k.t.Helper()
	exit := make(chan error, 1)
	o := cluster.Options{NodeID: "n2", DataDir: dir, RaftAddr: "clone:7000", Network: k.Net.Host("clone"),
		Driver: mem.NewDriver(), OnFatal: func(err error) { exit <- err }}
	noBallast(0, &o)
	n, err := cluster.New(o)
	if err != nil {
		return err
	}
	if err = n.Start(); err == nil {
		select {
		case err = <-exit:
		case <-k.ctx().Done():
		}
	}
	return errors.Join(err, n.Close())
}

func TestCloneExitsAndTheOriginalKeepsServing(t *testing.T) {
	t.Parallel()
	for name, clone := range map[string]func(k *kit) string{
		"copied while stopped":         func(k *kit) string { return k.oldCopy(1) },
		"copied while running":         func(k *kit) string { return k.image(1) },
		"unable to reach the original": func(k *kit) string { k.Net.Isolate("clone", "n2"); return k.image(1) },
	} {
		simulatedRun(t, name, func(t *testing.T) {
			k := newCopyKit(t, 3)
			k.wantStale(k.runClone(clone(k)))
			for _, other := range []int{0, 2} {
				k.Stop(other)
				k.mustWrite(k.add("s", 1)) // needs the original
				k.Start(other)
			}
			k.waitHealthy()
			if err, gen := k.Fatal(1), k.generation(1); err != nil || gen != 1 || k.sum("s") != 2 {
				t.Fatalf("the original: %v, generation %d, sum %d", err, gen, k.sum("s"))
			}
		})
	}
}

// n3 cannot reach n2, and hears of its restart only through n1.
func TestRelayedHistoryRefusesAnOldCopy(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 3)
		k.Net.Isolate("n2", "n3")
		k.Stop(1)
		old := k.image(1)
		k.Start(1)
		eventually(t, "n3 has noted the restart", func() bool {
			st, err := k.Node(2).NodeStatus(k.ctx())
			return err == nil && st.Boots.Noted["n2"] == k.Node(1).Identity().History.Head().ID
		})
		k.Stop(0)
		k.Stop(1)
		k.Net.HealAll()
		replace(t, k.Dir(1), old)
		k.refusedStale(1)
	})
}

func TestImageOfARunningNodeBecomesStale(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 3)
		image := k.image(1)
		tick := k.Node(1).BootTick("n2")
		eventually(t, "n3 has recorded a later tick", func() bool { return k.Node(2).BootTick("n2") > tick+1 })
		k.Stop(0)
		k.Stop(1)
		replace(t, k.Dir(1), image)
		k.refusedStale(1)
	})
}

func TestCopiesOfAllNodes(t *testing.T) {
	t.Parallel()
	restore := func(k *kit, copies []string) {
		for i := range copies {
			k.Stop(i)
		}
		for i, dir := range copies {
			replace(k.t, k.Dir(i), dir)
		}
	}
	startAll := func(k *kit) {
		for i := range 3 {
			k.Start(i)
		}
		k.waitHealthy()
		k.wantValue("first")
	}
	simulatedRun(t, "taken while all were stopped just work", func(t *testing.T) {
		k := newCopyKit(t, 3)
		for i := range 3 {
			k.Stop(i)
		}
		copies := []string{k.image(0), k.image(1), k.image(2)}
		startAll(k)
		k.mustWrite(k.put("k", "later"))
		restore(k, copies)
		startAll(k)
	})
	simulatedRun(t, "taken at different times need the override", func(t *testing.T) {
		k := newCopyKit(t, 3)
		restore(k, []string{k.oldCopy(0), k.oldCopy(1), k.oldCopy(2)})
		k.Start(2)
		k.refusedStale(0)
		if err := cluster.AcceptDataLoss(k.Dir(2), time.Now()); err == nil || !strings.Contains(err.Error(), "stop its node") {
			t.Fatalf("overriding a running node: %v", err)
		}
		k.Stop(2)
		for i := range 3 {
			if err := cluster.AcceptDataLoss(k.Dir(i), time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		startAll(k)
		k.checkHashes()
	})
}

// cutLog cuts a stopped node's Raft log to the size that keep returns.
func (k *kit) cutLog(node int, keep func(log string) int) {
	k.t.Helper()
	segments, err := filepath.Glob(filepath.Join(k.Dir(node), "raftlog", "[0-9]*"))
	if err != nil || len(segments) != 1 {
		k.t.Fatalf("segments %v, %v", segments, err)
	}
	raw, err := os.ReadFile(segments[0])
	if err == nil {
		err = os.Truncate(segments[0], int64(keep(string(raw))))
	}
	if err != nil {
		k.t.Fatal(err)
	}
}

func beforeTheWrite(log string) int { return strings.Index(log, "acknowledged") }

func TestNodeWithATruncatedLogDoesNotVote(t *testing.T) {
	t.Parallel()
	for name, keep := range map[string]func(string) int{"last records": beforeTheWrite, "everything": func(string) int { return 0 }} {
		simulatedRun(t, name, func(t *testing.T) {
			k := newCopyKit(t, 3)
			k.Net.Isolate("n3", "n1", "n2")
			k.mustWrite(k.put("k", "acknowledged"))
			k.Stop(0)
			k.Stop(1)
			k.cutLog(1, keep)
			k.Restart(2)
			k.Net.HealAll()
			k.Start(1)
			k.nobodyLeads(1500*time.Millisecond, 1, 1, 2)
			k.Start(0)
			k.waitHealthy()
			k.wantValue("acknowledged")
		})
	}
}

func TestLoneNodeWithATruncatedLogWaitsForTheOperator(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 1)
		k.mustWrite(k.put("k", "acknowledged"))
		k.Stop(0)
		k.cutLog(0, beforeTheWrite)
		before := fileSums(t, k.Dir(0))
		if err := k.TryStart(0); err == nil || !strings.Contains(err.Error(), "accept-data-loss") || !maps.Equal(before, fileSums(t, k.Dir(0))) {
			t.Fatalf("the start must be refused and change nothing: %v", err)
		}
		if err := cluster.AcceptDataLoss(k.Dir(0), time.Now()); err != nil {
			t.Fatal(err)
		}
		k.Start(0)
		k.wantValue("first")
	})
}

func TestNodeRepairsTheLossOfItsOwnFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		kept, rebuilt bool
	}{{"IDENTITY", true, true}, {"IDENTITY.copy", true, true}, {"IDENTITY", false, false}, {"BOOTS", false, false}, {"PEERS", false, false}} {
		simulatedRun(t, fmt.Sprintf("%s kept=%v", c.name, c.kept), func(t *testing.T) {
			k := newCopyKit(t, 3)
			k.Stop(1)
			entries, err := os.ReadDir(k.Dir(1))
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if (e.Name() == c.name) != c.kept {
					remove(t, filepath.Join(k.Dir(1), e.Name()))
				}
			}
			k.Start(1)
			k.waitHealthy()
			k.checkHashes()
			if gen := k.generation(1); (gen > 1) != c.rebuilt {
				t.Errorf("generation %d, want rebuilt = %v", gen, c.rebuilt)
			}
		})
	}
}

func TestFreshVolumeIsAnEmptyDataDirectory(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Nodes: 1, Configure: func(_ int, o *cluster.Options) {
			for _, name := range []string{"lost+found", ".snapshot", "raftlog/lost+found"} {
				if err := os.MkdirAll(filepath.Join(o.DataDir, name), 0o700); err != nil {
					t.Error(err)
				}
			}
		}})
		k.mustWrite(k.put("k", "first"))
		k.Restart(0)
		k.wantValue("first")
	})
}

package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// scrub scrubs shard 1 by way of a node, which must answer for all replicas.
func (k *kit) scrub(by int) []cluster.ReplicaScrub {
	k.t.Helper()
	out, err := k.Node(by).ScrubShard(k.ctx(), 1)
	if err != nil {
		k.t.Fatalf("scrubbing: %v", err)
	}
	return out
}

// awaitRebuilt waits until a node's first replica is replaced, and compares all replicas.
func (k *kit) awaitRebuilt(victim int) {
	k.t.Helper()
	k.Eventually("the replica is rebuilt", func() error {
		if k.generation(victim) < 2 {
			return errors.New("it is still the first one")
		}
		return k.votes(victim)
	})
	k.WaitReady()
	k.checkHashes()
}

// flip changes one byte of a file in place, under everything that has it open.
func flip(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x10
	if _, err := f.WriteAt(b[:], at); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

// largest is the largest file that a pattern below dir names.
func largest(t *testing.T, dir, pattern string) (path string, size int64) {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if st, err := os.Stat(p); err == nil && st.Size() > size {
			path, size = p, st.Size()
		}
	}
	if path == "" {
		t.Fatalf("no file is called %s", pattern)
	}
	return path, size
}

// needleAt finds where a text stands in the Raft log of a node.
func needleAt(t *testing.T, dir, needle string) (path string, at int64) {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(dir, "raftlog", "*.rlog"))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		raw, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}
		if i := bytes.Index(raw, []byte(needle)); i >= 0 {
			return p, int64(i)
		}
	}
	t.Fatalf("%q is not in the log", needle)
	return "", 0
}

// onDisk brings the data of shard 1 into files of all parts of every replica.
func onDisk(k *kit) {
	k.t.Helper()
	for i := range 200 {
		k.mustWrite(k.add("s", 1), k.put(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint(i), 300)))
	}
	for i := range 3 {
		k.Eventually("the replica has it all", func() error { return k.level(i) })
	}
	if _, _, err := k.Node(0).SnapshotShard(k.ctx(), 1); err != nil {
		k.t.Fatal(err)
	}
	if _, _, err := k.Node(0).CompactShard(k.ctx(), 1); err != nil {
		k.t.Fatal(err)
	}
	k.mustWrite(k.put("last", "the needle in the log"))
	for i := range 3 {
		k.Eventually("the replica has it all", func() error { return k.level(i) })
	}
}

var replicaFiles = map[string]struct{ store, image string }{
	"rocks": {"groups/1/1/store-*/*.sst", "groups/1/1/snapshots/*/files/MANIFEST-*"},
	"mem":   {"groups/1/1/store-*/image-*", "groups/1/1/snapshots/*/files/image-*"},
}

// withSnapshot returns a node that has a snapshot after onDisk. It led then, but may no longer.
func (k *kit) withSnapshot(engine string) int {
	k.t.Helper()
	for _, i := range append([]int{k.Leader(1)}, k.Running()...) {
		if found, _ := filepath.Glob(filepath.Join(k.Dir(i), replicaFiles[engine].image)); len(found) > 0 {
			return i
		}
	}
	k.t.Fatal("no node has a snapshot")
	return -1
}

func TestCleanScrubFindsAndChangesNothing(t *testing.T) {
	eachEngineInRealTime(t, func(t *testing.T, e string) {
		k := newKit(t, testcluster.Options{Engine: e})
		onDisk(k)
		for range 2 {
			for _, r := range k.scrub(1) {
				if len(r.Findings) > 0 || r.Error != "" || r.Bytes < 60_000 || r.Took <= 0 || r.Node == "" || r.Replica == "" {
					t.Errorf("a clean scrub says %+v", r)
				}
			}
		}
		for i := range 3 {
			if k.generation(i) != 1 {
				t.Errorf("node %d was rebuilt", i)
			}
		}
		k.checkHashes()
	})
}

func TestScrubFindsOneFlippedByteAndRebuilds(t *testing.T) {
	t.Parallel()
	for _, part := range []string{"store", "snapshot", "raftlog"} {
		t.Run(part, func(t *testing.T) {
			eachEngine(t, func(t *testing.T, e string) {
				k := newKit(t, testcluster.Options{Engine: e})
				onDisk(k)
				victim := k.follower()
				var path string
				var at int64
				switch part {
				case "store":
					path, at = largest(t, k.Dir(victim), replicaFiles[e].store)
					at /= 2
				case "snapshot":
					victim = k.withSnapshot(e)
					path, at = largest(t, k.Dir(victim), replicaFiles[e].image)
					at /= 2
				case "raftlog":
					path, at = needleAt(t, k.Dir(victim), "the needle in the log")
				}
				flip(t, path, at)
				for _, r := range k.scrub((victim + 1) % 3) {
					if r.Node != testcluster.ID(victim) {
						if len(r.Findings) > 0 || r.Error != "" {
							t.Errorf("an undamaged replica: %+v", r)
						}
						continue
					}
					if len(r.Findings) != 1 || r.Findings[0].Part != part || !strings.Contains(r.Findings[0].Detail, filepath.Base(path)) {
						t.Errorf("a byte of %s at %d was flipped; the scrub says %+v", path, at, r)
					}
					if part != "snapshot" && len(r.Findings) == 1 && !strings.Contains(r.Findings[0].Detail, "offset") {
						t.Errorf("no offset is named: %s", r.Findings[0].Detail)
					}
				}
				k.awaitRebuilt(victim)
				if got := k.sum("s"); got != 200 {
					t.Errorf("sum %d, want 200", got)
				}
				for _, r := range k.scrub(0) {
					if len(r.Findings) > 0 || r.Error != "" {
						t.Errorf("after the repair: %+v", r)
					}
				}
			})
		})
	}
}

// Flushes, compactions, snapshots, cuts and moves of the log beside a scrub are
// no damage.
func TestScrubBesideWritesIsNoFalseAlarm(t *testing.T) {
	eachEngineInRealTime(t, func(t *testing.T, e string) {
		k := newKit(t, testcluster.Options{Engine: e, Configure: func(i int, o *cluster.Options) {
			smallLog(i, o)
			o.Log.SegmentBytes, o.Log.GarbageBytes, o.Log.MarkDelay = 32<<10, 1, time.Millisecond
			o.CheckInterval = 50 * time.Millisecond
			o.ScrubInterval = 20 * time.Millisecond
		}})
		stop, done := make(chan struct{}), make(chan error, 1)
		scrubs := 0
		go func() {
			for {
				select {
				case <-stop:
					done <- nil
					return
				default:
				}
				out, err := k.Node(0).ScrubShard(t.Context(), 1)
				if err != nil {
					done <- err
					return
				}
				for _, r := range out {
					if len(r.Findings) > 0 || r.Error != "" {
						done <- fmt.Errorf("a false alarm: %+v", r)
						return
					}
				}
				scrubs++
				if scrubs%3 == 0 {
					if _, _, err := k.Node(0).CompactShard(t.Context(), 1); err != nil {
						done <- err
						return
					}
				}
			}
		}()
		fill(k, 400)
		close(stop)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if scrubs < 3 {
			t.Errorf("only %d scrubs ran beside the writes", scrubs)
		}
		for i := range 3 {
			if k.generation(i) != 1 {
				t.Errorf("node %d was rebuilt", i)
			}
		}
		k.checkHashes()
	})
}

func TestReplicasScrubThemselves(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) {
			o.ScrubInterval, o.ScrubBytesPerSecond = 300*time.Millisecond, 1<<30
		}})
		onDisk(k)
		victim := k.follower()
		path, size := largest(t, k.Dir(victim), replicaFiles["mem"].store)
		flip(t, path, size/2)
		k.Eventually("the replica is rebuilt", func() error {
			if k.generation(victim) < 2 {
				return errors.New("it is still the first one")
			}
			return k.votes(victim)
		})
		k.checkHashes()
	})
}

// A damaged replica that the shard needs for its quorum goes on, and is given up
// when the others are a quorum by themselves.
func TestScrubTakesNoQuorum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{})
		onDisk(k)
		down := k.follower()
		k.Stop(down)
		k.Eventually("two nodes serve", func() error {
			if l := k.Leader(1); l == down {
				return errors.New("no leader yet")
			}
			return nil
		})
		victim := 3 - down - k.Leader(1)
		path, at := largest(t, k.Dir(victim), replicaFiles["mem"].store)
		flip(t, path, at/2)
		found := 0
		for _, r := range k.scrub(victim) {
			found += len(r.Findings)
		}
		if found != 1 {
			t.Errorf("%d findings", found)
		}
		k.mustWrite(k.add("s", 1)) // which takes both
		if k.generation(victim) != 1 {
			t.Error("the shard lost a replica that it needed")
		}
		k.Start(down)
		k.Eventually("the replica is rebuilt", func() error {
			if k.generation(victim) < 2 {
				return errors.New("it is still the first one")
			}
			return k.votes(victim)
		})
		k.checkHashes()
		if got := k.sum("s"); got != 201 {
			t.Errorf("sum %d, want 201", got)
		}
	})
}

// A damaged leader that is needed for the quorum leaves its office to a replica that
// has found no damage, says so, and is not given the office back, preferred or not.
func TestDamagedLeaderLeavesItsOffice(t *testing.T) {
	t.Parallel()
	k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) { o.BalanceDelay = 100 * time.Millisecond }})
	onDisk(k)
	preferred := 0
	k.Eventually("the preferred node leads", func() error {
		preferred = k.Leader(1)
		want, err := k.Node(preferred).PreferredLeader(1)
		if err == nil && testcluster.ID(preferred) != want {
			err = fmt.Errorf("not yet %s", want)
		}
		return err
	})
	down := (preferred + 1) % 3
	heir := (preferred + 2) % 3
	k.Stop(down)
	path, at := largest(t, k.Dir(preferred), replicaFiles["mem"].store)
	flip(t, path, at/2)
	if found := k.scrub(heir); len(found) != 3 {
		t.Fatalf("%+v", found)
	}
	k.Eventually("the other leads", func() error {
		if !k.Node(heir).Leads(1) {
			return errors.New("it does not")
		}
		return nil
	})
	k.Eventually("the status says it", func() error {
		st, err := k.Node(heir).Status(k.ctx())
		if err != nil {
			return err
		}
		if !strings.Contains(strings.Join(st.Problems, "\n"), "a scrub found damage") {
			return fmt.Errorf("problems %q", st.Problems)
		}
		return nil
	})
	// An election on a busy machine may move the office at any time; while it is handed
	// back and left again, though, nobody has it for many times BalanceDelay.
	since := time.Now()
	k.Eventually("the office stays", func() error {
		if !k.Node(heir).Leads(1) {
			since = time.Now()
		}
		if kept := time.Since(since); kept < 10*100*time.Millisecond {
			return fmt.Errorf("the heir has it for %s", kept)
		}
		return nil
	})
	k.mustWrite(k.add("s", 30))
	k.Start(down)
	k.Eventually("the damaged replica is rebuilt", func() error {
		if k.generation(preferred) < 2 {
			return errors.New("it is still the first one")
		}
		return k.votes(preferred)
	})
	k.checkHashes()
	if got := k.sum("s"); got != 230 {
		t.Errorf("sum %d, want 230", got)
	}
}

// R3: two replicas of a shard find damage at the same instant, and each has been
// told that the other is healthy before either has said anything. They are
// rebuilt one after the other; the shard never loses its quorum.
func TestReplicasThatGiveUpAtOnceAreRebuiltInTurn(t *testing.T) {
	t.Parallel()
	k := newKit(t, testcluster.Options{})
	k.mustWrite(k.add("s", 1))
	first := k.follower()
	second := 3 - first - k.Leader(1)
	var met sync.WaitGroup
	met.Add(2)
	for _, i := range []int{first, second} {
		var once sync.Once
		err := k.Node(i).GiveUp(1, func() {
			once.Do(func() {
				met.Done()
				met.Wait()
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	met.Wait()
	k.mustWrite(k.add("s", 10))
	k.Eventually("both are rebuilt", func() error {
		if a, b := k.generation(first), k.generation(second); a == 1 || b == 1 {
			return fmt.Errorf("generations %d and %d", a, b)
		}
		return errors.Join(k.votes(first), k.votes(second))
	})
	if a, b := k.generation(first), k.generation(second); a == b {
		t.Errorf("both are of generation %d", a)
	}
	if got := k.sum("s"); got != 11 {
		t.Errorf("sum %d, want 11", got)
	}
	k.checkHashes()
}

// Whoever meets the damage first, a read, a scan or a hash: the replica is rebuilt
// without waiting for the next scrub.
func TestReadThatMeetsDamageHasTheReplicaRebuilt(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(k *kit, victim int) error{
		"hash": func(k *kit, _ int) error {
			hashes, err := k.Node(0).HashShard(k.ctx(), 1)
			for _, h := range hashes {
				if h.Error != "" {
					err = errors.Join(err, errors.New(h.Error))
				}
			}
			return err
		},
		"read": func(k *kit, victim int) error {
			k.lead(victim)
			var failed error
			for i := range 200 {
				_, err := k.readAt(victim, 5*time.Second, state.Query{State: k.values, Kind: state.QueryGet, Key: []byte(fmt.Sprint("k", i))})
				failed = errors.Join(failed, err)
			}
			return failed
		},
		"scan": func(k *kit, victim int) error {
			k.lead(victim)
			s, err := k.Node(victim).OpenScan(k.ctx(), &cluster.ScanRequest{Route: k.route(), Query: state.ScanQuery{State: k.values}})
			if err != nil {
				return err
			}
			defer s.Close()
			for more := true; more && err == nil; {
				_, _, more, err = s.Next(k.ctx())
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := newKit(t, testcluster.Options{Engine: "rocks", Configure: func(_ int, o *cluster.Options) { o.CheckInterval = 50 * time.Millisecond }})
			onDisk(k)
			victim := k.follower()
			before := k.generation(victim)
			// As a restart finds it: nothing of the file is in memory.
			k.Stop(victim)
			path, size := largest(t, k.Dir(victim), replicaFiles["rocks"].store)
			flip(t, path, size/3)
			k.Start(victim)
			k.Eventually("the replica has it all", func() error { return k.level(victim) })
			if err := read(k, victim); err == nil {
				t.Fatal("nothing met the damage")
			} else if name != "hash" && (errors.Is(err, base.ErrCorrupt) || !errors.Is(err, base.ErrNotReady) ||
				!strings.Contains(err.Error(), filepath.Base(path))) {
				t.Errorf("a client would not try again, or is not told the file: %v", err)
			}
			k.Eventually("the replica is rebuilt", func() error {
				if k.generation(victim) == before {
					return errors.New("it is the same replica")
				}
				return k.level(victim)
			})
			k.checkHashes()
		})
	}
}

// lead makes a node the leader of shard 1.
func (k *kit) lead(node int) {
	k.t.Helper()
	k.Eventually("the node leads", func() error {
		if k.Node(node).Leads(1) {
			return nil
		}
		_, err := k.Node(node).TransferLeader(k.ctx(), 1, testcluster.ID(node))
		if err == nil && !k.Node(node).Leads(1) {
			err = errors.New("not yet")
		}
		return err
	})
}

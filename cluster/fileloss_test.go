package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/rocks"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
)

// guardedKit has nodes that check their files often. The key "flushed" is in their stores and
// snapshots, and "logged" only in their logs.
func guardedKit(t *testing.T, engineName string, nodes int, checks time.Duration) *kit {
	k := newKit(t, testcluster.Options{Engine: engineName, Nodes: nodes,
		Configure: func(_ int, o *cluster.Options) { o.SnapshotCheckInterval = checks }})
	k.mustWrite(k.put("flushed", "1"))
	k.emptyLogs(k.Running()...)
	k.mustWrite(k.put("logged", "2"))
	return k
}

const oftenChecked = 200 * time.Millisecond

// takeAway removes what the patterns match, each by one rename, so that no check sees half of it.
func (k *kit) takeAway(node int, patterns string) {
	k.t.Helper()
	for _, pattern := range strings.Fields(patterns) {
		for _, path := range mustGlob(k.t, filepath.Join(k.Dir(node), pattern)) {
			trash := filepath.Join(k.t.TempDir(), "trash")
			if err := errors.Join(os.Rename(path, trash), os.RemoveAll(trash)); err != nil {
				k.t.Fatal(err)
			}
		}
	}
}

func (k *kit) wantBothKeys() {
	k.t.Helper()
	if flushed, logged := k.value("flushed"), k.value("logged"); flushed != "1" || logged != "2" {
		k.t.Errorf("the values are %q and %q", flushed, logged)
	}
}

// exported reads the values of directories, and says how many gaps they have.
func (k *kit) exported(withoutLog bool, dirs ...string) (keys string, gaps int, err error) {
	r, err := cluster.ReadDirectories(k.ctx(), dirs, cluster.OfflineOptions{
		WorkDir: k.t.TempDir(), WithoutLog: withoutLog,
		Driver: func(name string) (engine.Driver, error) {
			if name == mem.Name {
				return mem.NewDriver(), nil
			}
			return rocks.NewDriver(rocks.Options{MemoryBytes: 64 << 20})
		}})
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	values := map[string]string{}
	for _, d := range r.States {
		err = errors.Join(err, r.Each(k.ctx(), d.ID, false, func(it cluster.OfflineItem) error {
			values[string(it.Key)] = string(it.Entry.Value)
			return nil
		}))
	}
	return fmt.Sprint(values), len(r.Gaps), err
}

func TestFilesDeletedUnderAllNodesAreWrittenAgain(t *testing.T) {
	for _, lost := range []string{"raftlog/*.rlog", "raftlog", "LOCK IDENTITY*", "groups/1/*/store-*"} {
		t.Run(lost, func(t *testing.T) {
			t.Parallel()
			eachEngine(t, func(t *testing.T, e string) {
				k := guardedKit(t, e, 3, oftenChecked)
				for i := range 3 {
					k.takeAway(i, lost)
				}
				k.Eventually("the status names each node", func() error {
					st, err := k.Node(0).Status(k.ctx())
					if err == nil && strings.Count(strings.Join(st.Warnings, ";"), "deleted or replaced") != 3 {
						err = fmt.Errorf("the warnings are %q", st.Warnings)
					}
					return err
				})
				k.mustWrite(k.put("later", "3"))
				for i := range 3 {
					if k.Stop(i); k.Fatal(i) != nil {
						t.Errorf("node %d has failed: %v", i, k.Fatal(i))
					}
				}
				for i := range 3 {
					k.Start(i)
				}
				if k.wantBothKeys(); k.value("later") != "3" {
					t.Error("the write after the repair is lost")
				}
			})
		})
	}
}

func TestALoneNodeWithoutItsLogStartsOnceItIsBack(t *testing.T) {
	losses := map[string]func(k *kit){
		"directory": func(k *kit) { k.takeAway(0, "raftlog") },
		"segments":  func(k *kit) { k.takeAway(0, "raftlog/*.rlog") },
		"header": func(k *kit) {
			path := mustGlob(k.t, filepath.Join(k.Dir(0), "raftlog/*.rlog"))[0]
			raw, err := os.ReadFile(path)
			copy(raw, "not a segment")
			if err := errors.Join(err, os.WriteFile(path, raw, 0o600)); err != nil {
				k.t.Fatal(err)
			}
		},
	}
	for name, lose := range losses {
		simulatedRun(t, name, func(t *testing.T) {
			k := guardedKit(t, "mem", 1, time.Hour)
			k.Stop(0)
			log, spare := filepath.Join(k.Dir(0), "raftlog"), t.TempDir()
			if err := os.CopyFS(spare, os.DirFS(log)); err != nil {
				t.Fatal(err)
			}
			lose(k)
			before := fileSums(t, k.Dir(0))
			errs := []error{k.TryStart(0)}
			if name != "header" {
				errs = append(errs, cluster.AcceptDataLoss(k.Dir(0), time.Now()))
			}
			for _, err := range errs {
				if err == nil || !strings.Contains(err.Error(), "export --partial --from "+k.Dir(0)) {
					t.Fatalf("the refusal must name the export: %v", err)
				}
			}
			if !maps.Equal(before, fileSums(t, k.Dir(0))) {
				t.Error("the refusal has changed the directory")
			}
			if keys, _, err := k.exported(true, k.Dir(0)); err != nil || keys != "map[flushed:1]" {
				t.Errorf("the export has %s: %v", keys, err)
			}
			if err := errors.Join(os.RemoveAll(log), os.CopyFS(log, os.DirFS(spare))); err != nil {
				t.Fatal(err)
			}
			k.Start(0)
			k.wantBothKeys()
		})
	}
}

// The flush meets the loss before any check does.
func TestAStoreThatFailsOnDeletedFilesIsBuiltAgain(t *testing.T) {
	t.Parallel()
	k := guardedKit(t, "rocks", 1, time.Hour)
	k.takeAway(0, "groups/1/*/store-*")
	if err := k.Node(0).CutShardLog(k.ctx(), 1); err == nil {
		t.Fatal("it has flushed without a directory")
	}
	k.mustWrite(k.put("later", "3"))
	k.Restart(0)
	if k.wantBothKeys(); k.value("later") != "3" {
		t.Error("the write that met the loss is lost")
	}
}

// A new state's column family asks the store's directory for its free space.
func TestAStoreThatFailsToAddAStateOnDeletedFilesIsBuiltAgain(t *testing.T) {
	t.Parallel()
	k := guardedKit(t, "rocks", 1, time.Hour)
	k.takeAway(0, "groups/1/*/store-*")
	d, _, rev, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "kit", Name: "late",
		Kind: state.KindReducing, KeyType: keygroup.String, ValueType: keygroup.Int64, Function: "sum"})
	if err != nil {
		t.Fatal(err)
	}
	k.sums, k.rev = d.ID, rev
	k.mustWrite(k.add("first", 3))
	if err := k.Fatal(0); err != nil {
		t.Fatal(err)
	}
	k.Restart(0)
	if k.wantBothKeys(); k.sum("first") != 3 {
		t.Error("the write that met the loss is lost")
	}
}

func TestALogDeletedJustBeforeAStopIsWrittenAgain(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := guardedKit(t, "mem", 1, time.Hour)
		k.takeAway(0, "raftlog/*.rlog")
		k.Restart(0)
		k.wantBothKeys()
	})
}

func TestStateThatOnlyTheProcessHasIsSaved(t *testing.T) {
	for name, lose := range map[string]func(k *kit, engine string){
		"the directory": func(k *kit, _ string) {
			// A check between the rename and the removal would take it for moved, unless the lock is gone for good.
			link, lock := filepath.Join(k.Dir(0), "link"), filepath.Join(k.Dir(0), "LOCK")
			if err := errors.Join(os.Symlink("absent/LOCK", link), os.Rename(link, lock)); err != nil {
				k.t.Fatal(err)
			}
			k.takeAway(0, ".")
		},
		"stores and snapshot": func(k *kit, engine string) {
			k.takeAway(0, "groups")
			if engine == mem.Name { // leave it no place for the snapshot that would repair the loss
				if err := os.WriteFile(filepath.Join(k.Dir(0), "groups"), nil, 0o600); err != nil {
					k.t.Fatal(err)
				}
			}
		},
		"the log's content": func(k *kit, _ string) { k.loseFiles(0, "raftlog/*.rlog!") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachEngine(t, func(t *testing.T, e string) {
				k := guardedKit(t, e, 1, oftenChecked)
				lose(k, e)
				eventually(t, "the node fails", func() bool { return k.Fatal(0) != nil })
				k.seq++
				if res := k.submit(0, k.request(k.seq, k.put("later", "3"))); res.Err == nil {
					t.Error("it has acknowledged a write")
				}
				k.Net.Crash("n1")
				_ = k.Node(0).Close() // its log is dead
				saved := regexp.MustCompile(`export --partial --from (.+)`).FindStringSubmatch(k.Fatal(0).Error())
				if saved == nil {
					t.Fatal(k.Fatal(0))
				}
				if keys, _, err := k.exported(true, saved[1]); err != nil || keys != "map[flushed:1 logged:2]" {
					t.Errorf("saved %s: %v", keys, err)
				}
			})
		})
	}
}

// The memory engine needs no file to write a snapshot, and one may come before the check of the stores.
func TestASnapshotFromMemoryRepairsTheLossOfStoreAndSnapshot(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := guardedKit(t, "mem", 1, oftenChecked)
		k.takeAway(0, "groups")
		if err := k.Node(0).SnapshotUnflushed(1); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the store is written again", func() bool {
			stores, _ := filepath.Glob(filepath.Join(k.Dir(0), "groups/1/*/store-*"))
			return len(stores) > 0
		})
		k.mustWrite(k.put("later", "3"))
		if k.Stop(0); k.Fatal(0) != nil {
			t.Fatal(k.Fatal(0))
		}
		k.Start(0)
		if k.wantBothKeys(); k.value("later") != "3" {
			t.Error("the write after the repair is lost")
		}
	})
}

func TestADirectoryThatIsMovedStopsItsNodeAndLosesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := guardedKit(t, "mem", 1, oftenChecked)
		away := k.Dir(0) + ".away"
		if err := os.Rename(k.Dir(0), away); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node fails", func() bool { return k.Fatal(0) != nil })
		if !strings.Contains(k.Fatal(0).Error(), "put it back") {
			t.Error(k.Fatal(0))
		}
		k.Stop(0)
		if err := errors.Join(os.RemoveAll(k.Dir(0)), os.Rename(away, k.Dir(0))); err != nil {
			t.Fatal(err)
		}
		k.Start(0)
		k.wantBothKeys()
	})
}

func TestStoresAreExportedWithoutTheirLog(t *testing.T) {
	eachEngine(t, func(t *testing.T, e string) {
		k := guardedKit(t, e, 3, time.Hour)
		k.Eventually("the last node has the write", func() error { return k.level(2) })
		dirs := []string{k.Dir(0), k.Dir(1), k.Dir(2)}
		each := func(do func(int)) {
			for i := range dirs {
				do(i)
			}
		}
		check := func(when string) {
			t.Helper()
			_, _, err := k.exported(false, dirs...)
			if !errors.Is(err, base.ErrDamaged) || !strings.Contains(err.Error(), "--partial") {
				t.Errorf("%s, without the option: %v", when, err)
			}
			if keys, gaps, err := k.exported(true, dirs...); err != nil || keys != "map[flushed:1]" || gaps != 1 {
				t.Errorf("%s: %s with %d gaps: %v", when, keys, gaps, err)
			}
		}
		each(k.Stop)
		k.takeAway(0, "raftlog/*.rlog")
		k.takeAway(1, "raftlog")
		if keys, gaps, err := k.exported(true, dirs...); err != nil || keys != "map[flushed:1 logged:2]" || gaps != 0 {
			t.Errorf("with one log left: %s with %d gaps: %v", keys, gaps, err)
		}
		k.takeAway(2, "raftlog/*.rlog")
		check("without logs")
		each(k.Start)
		k.nobodyLeads(time.Second, base.SystemGroup, 0, 1, 2)
		each(k.Stop)
		check("after a restart")
		each(func(i int) { k.takeAway(i, "system") })
		check("without metadata")
	})
}

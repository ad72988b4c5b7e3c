package raftlog

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func openOnDisk(t *testing.T, dir string) *Log {
	t.Helper()
	l, err := Open(dir, small())
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// grow appends entries and cuts all but the last 300, so that segments come and go.
func grow(l *Log, from, to uint64) error {
	g := l.Group(1)
	for i := from; i < to; i += 20 {
		if err := g.StoreLogs(entries(i, i+19, 1)); err != nil {
			return err
		}
		if first, _ := g.FirstIndex(); i > 300 {
			if err := g.DeleteRange(first, i-300); err != nil {
				return err
			}
		}
	}
	return g.SetUint64([]byte("CurrentTerm"), to)
}

func segmentFiles(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix))
	must(t, err)
	return paths
}

func removeSegments(t *testing.T, dir string) {
	t.Helper()
	for _, path := range segmentFiles(t, dir) {
		must(t, os.RemoveAll(path))
	}
}

func wantSameAfterReopening(t *testing.T, l *Log, dir string) {
	t.Helper()
	want := describeAll(t, l)
	must(t, l.Close())
	if got := describeAll(t, openOnDisk(t, dir)); !maps.Equal(got, want) {
		t.Errorf("the log has\n%v\nand had\n%v", got, want)
	}
}

func TestDisplacedFilesAreRestored(t *testing.T) {
	for name, lose := range map[string]func(t *testing.T, dir, oldCopy string){
		"all segments":  func(t *testing.T, dir, _ string) { removeSegments(t, dir) },
		"the lock":      func(t *testing.T, dir, _ string) { must(t, os.Remove(filepath.Join(dir, "LOCK"))) },
		"the directory": func(t *testing.T, dir, _ string) { must(t, os.Rename(dir, dir+".moved")) },
		"an old copy": func(t *testing.T, dir, oldCopy string) {
			must(t, errors.Join(os.Rename(dir, dir+".moved"), os.Rename(oldCopy, dir)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, oldCopy := filepath.Join(t.TempDir(), "log"), filepath.Join(t.TempDir(), "copy")
			l := openOnDisk(t, dir)
			must(t, grow(l, 1, 281))
			must(t, os.CopyFS(oldCopy, os.DirFS(dir)))
			if l.Displaced() || l.Overwritten() != nil {
				t.Fatal("a log that nobody has touched counts as lost")
			}
			must(t, grow(l, 281, 601))
			lose(t, dir, oldCopy)
			if !l.Displaced() {
				t.Fatal("it was not noticed")
			}
			if paths, err := l.Restore(); err != nil || len(paths) == 0 {
				t.Fatalf("restored %v: %v", paths, err)
			}
			if _, err := Open(dir, small()); !errors.Is(err, base.ErrConflict) {
				t.Errorf("opening it a second time: %v", err)
			}
			must(t, grow(l, 601, 701))
			wantSameAfterReopening(t, l, dir)
		})
	}
}

func TestRestoringBesideWritesAndCompaction(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, done := openOnDisk(t, dir), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer close(done)
		if err := grow(l, 1, 2001); err != nil {
			t.Error(err)
		}
	})
	for writing := true; writing; {
		select {
		case <-done:
			writing = false
		default:
		}
		removeSegments(t, dir)
		_, err := l.Restore()
		must(t, errors.Join(err, l.Overwritten()))
	}
	wantSameAfterReopening(t, l, dir)
}

func TestRestoringLeavesTheLogOfAnotherProcessAlone(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l := openOnDisk(t, dir)
	must(t, grow(l, 1, 21))
	must(t, os.RemoveAll(dir))
	other := openOnDisk(t, dir)
	must(t, grow(other, 1, 41))
	if _, err := l.Restore(); !errors.Is(err, base.ErrConflict) || l.Err() == nil {
		t.Errorf("restoring: %v; the log: %v", err, l.Err())
	}
	wantSameAfterReopening(t, other, dir)
}

func TestASegmentThatIsEmptiedInPlaceIsNoticed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l := openOnDisk(t, dir)
	must(t, grow(l, 1, 21))
	must(t, os.Truncate(segmentFiles(t, dir)[0], 0))
	for range 2 { // the write gives the file its size back
		if err := l.Overwritten(); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("got %v", err)
		}
		must(t, l.Group(1).SetUint64([]byte("CurrentTerm"), l.Seal().Sequence+100))
	}
}

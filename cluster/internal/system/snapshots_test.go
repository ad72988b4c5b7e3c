package system

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
)

func TestWhatACrashLeftOfSnapshotsGoesWithTheNextOne(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	open := func() *systemSnapshots {
		s, err := openSystemSnapshots(dir, filepath.Join(dir, "10"), hclog.NewNullLogger())
		check(err)
		return s
	}
	begin := func(s *systemSnapshots, index uint64) raft.SnapshotSink {
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, nil)
		check(err)
		return sink
	}
	s := open()
	halfRemoved, whole, halfWritten := begin(s, 1), begin(s, 2), begin(s, 3)
	defer func() { _ = halfWritten.Cancel() }()
	check(errors.Join(halfRemoved.Close(), whole.Close()))
	check(os.Remove(filepath.Join(s.dir, halfRemoved.ID(), "meta.json")))

	check(errors.Join(os.MkdirAll(dir+"/9/snapshots", 0o700), os.MkdirAll(dir+"/11/snapshots", 0o700)))
	expect := func(dir string, want ...string) {
		t.Helper()
		got, err := datadir.DirNames(dir)
		check(err)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("the directory has %q, want %q", got, want)
		}
	}

	s = open()
	next, running := begin(s, 4), begin(s, 5)
	expect(dir, "10", "11", "9") // an export may still need the earlier generation
	check(next.Close())
	expect(dir, "10", "11")
	expect(s.dir, whole.ID(), next.ID(), running.ID()+".tmp")
	check(running.Close())
}

func TestTwoSnapshotsOfAnIndexFitInOneMillisecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s, err := openSystemSnapshots(dir, filepath.Join(dir, "1"), hclog.NewNullLogger())
		for i := 0; i < 3 && err == nil; i++ {
			var sink raft.SnapshotSink
			if sink, err = s.Create(1, 7, 1, raft.Configuration{}, 1, nil); err == nil {
				err = sink.Close()
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

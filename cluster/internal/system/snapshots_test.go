package system

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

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
		s, err := openSystemSnapshots(dir, dir, hclog.NewNullLogger())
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

	s = open()
	next, running := begin(s, 4), begin(s, 5)
	check(next.Close())
	got, err := datadir.DirNames(s.dir)
	check(err)
	slices.Sort(got)
	if want := []string{whole.ID(), next.ID(), running.ID() + ".tmp"}; !slices.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
	check(running.Close())
}

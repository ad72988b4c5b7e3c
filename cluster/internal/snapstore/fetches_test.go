package snapstore

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
)

func beginFetch(t *testing.T, s *Store, manifest []byte) (release func()) {
	t.Helper()
	release = s.Hold(manifest)
	if err := os.MkdirAll(s.IncomingDir(manifest), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.IncomingDir(manifest), "1.sst"), []byte("a part"), 0o600); err != nil {
		t.Fatal(err)
	}
	return release
}

func wantIncoming(t *testing.T, s *Store, manifests ...[]byte) {
	t.Helper()
	var want []string
	for _, m := range manifests {
		want = append(want, ManifestSum(m))
	}
	slices.Sort(want)
	if got, err := datadir.DirNames(s.Incoming()); err != nil || !slices.Equal(got, want) {
		t.Fatalf("incoming has %v, not %v: %v", got, want, err)
	}
}

func wantAfterDrop(t *testing.T, s *Store, manifests ...[]byte) {
	t.Helper()
	if err := s.DropFetches(); err != nil {
		t.Fatal(err)
	}
	wantIncoming(t, s, manifests...)
}

func TestAFetchThatOutlivesASnapshotIsDroppedOnceItHasEnded(t *testing.T) {
	s, fetched := newSnapStore(t, t.TempDir()), []byte("a peer's manifest")
	release := beginFetch(t, s, fetched)
	makeSnapshot(t, s, 5)
	wantAfterDrop(t, s, fetched)
	release()
	wantIncoming(t, s, fetched) // another attempt resumes it
	wantAfterDrop(t, s)
}

func TestAFetchFromBeforeARestartStaysUntilItIsDropped(t *testing.T) {
	dir, fetched := t.TempDir(), []byte("a peer's manifest")
	beginFetch(t, newSnapStore(t, dir), fetched)
	s := newSnapStore(t, dir)
	wantIncoming(t, s, fetched)
	wantAfterDrop(t, s)
}

func TestDroppingFetchesSparesAStagedCheckpoint(t *testing.T) {
	s := newSnapStore(t, t.TempDir())
	same := stageSnapshot(t, newSnapStore(t, t.TempDir()), 5)
	beginFetch(t, s, same)()
	s.Hold([]byte("a fetch that left nothing"))()
	wantAfterDrop(t, s, stageSnapshot(t, s, 5), stageSnapshot(t, s, 6))
}

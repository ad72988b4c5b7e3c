package snapstore

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

func lateSnapshot(t *testing.T) (s *Store, id, files string) {
	t.Helper()
	s = newSnapStore(t, t.TempDir())
	s.HashesLate = func() bool { return true }
	id, _ = makeSnapshot(t, s, 5)
	m, _, files, err := s.Newest()
	if err != nil || !m.HasUnhashed() {
		t.Fatalf("%+v: %v", m, err)
	}
	return s, id, files
}

func unpaced(int64) error { return nil }

func TestAPeerGetsEveryHashAndFindsTheFiles(t *testing.T) {
	first, id, files := lateSnapshot(t)
	_, want := makeSnapshot(t, newSnapStore(t, t.TempDir()), 5)
	for _, s := range []*Store{first, newSnapStore(t, first.dir)} {
		meta, stream, err := s.Open(id)
		if err != nil {
			t.Fatal(err)
		}
		raw, err := io.ReadAll(stream)
		if err != nil || string(raw) != string(want) || meta.Size != int64(len(raw)) {
			t.Fatalf("%d bytes announced, %x sent, want %x: %v", meta.Size, raw, want, err)
		}
		if dir, err := s.FilesOf(ManifestSum(raw)); dir != files {
			t.Fatalf("files in %q: %v", dir, err)
		}
		if err := errors.Join(stream.Close(), s.Verify(unpaced)); err != nil {
			t.Fatal(err)
		}
	}
	makeSnapshot(t, first, 6)
	if len(first.mu.sentAs) != 0 {
		t.Errorf("a removed snapshot is remembered: %v", first.mu.sentAs)
	}
}

func TestADamagedOrLostUnhashedFileIsNotSent(t *testing.T) {
	overwrite := func(path string) error { return os.WriteFile(path, []byte("data 7"), 0o600) }
	for _, harm := range []func(string) error{overwrite, os.Remove} {
		s, id, files := lateSnapshot(t)
		if err := harm(filepath.Join(files, "1.sst")); err != nil {
			t.Fatal(err)
		}
		if _, _, err := s.Open(id); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("opening: %v", err)
		}
		if err := s.Verify(unpaced); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("scrubbing: %v", err)
		}
		makeSnapshot(t, s, 6)
		if left := ids(t, s); len(left) != 1 {
			t.Errorf("the failure has kept its snapshot: %v", left)
		}
	}
}

func TestHashingForAPeerEndsWithItsContext(t *testing.T) {
	s, id, _ := lateSnapshot(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := s.OpenContext(ctx, id); !errors.Is(err, context.Canceled) || errors.Is(err, base.ErrCorrupt) {
		t.Fatal(err)
	}
}

func TestOlderClustersGetNoUnhashedFiles(t *testing.T) {
	s := newSnapStore(t, t.TempDir())
	s.HashesLate = func() bool { return false }
	_, raw := makeSnapshot(t, s, 5)
	if m, err := snapshot.Decode(raw); err != nil || m.HasUnhashed() {
		t.Fatalf("%+v: %v", m, err)
	}
}

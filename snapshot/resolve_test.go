package snapshot_test

import (
	"errors"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

func TestSavepointIsFoundInAnyOrdinaryFolder(t *testing.T) {
	s, content := openStore(t), sampleContent()
	original := path.Dir(storeSavepoint(t, s, content.write(t), content.whole(), 7))
	for _, folder := range []string{"my copy (2)", "März/备份", "100% #1?", "a%20b", "2026-01-02T03:04+01:00", "Bob's & co", "",
		"backups/2024", "old backups/7", "backups/latest", "prod/savepoints/before upgrade", "prod/savepoints/7", "prod/checkpoints/monday", original + " copy"} {
		if err := os.MkdirAll(s.path(folder), 0o750); err != nil {
			t.Fatal(err)
		}
		copyFiles(t, s.path(original), s.path(folder))
		want := path.Join(folder, "_metadata")
		encoded := url.URL{Scheme: "file", Path: path.Join("/the store", folder)}
		for _, name := range []string{folder, want, "file:///the store/" + folder, encoded.String()} {
			if got, err := snapshot.ResolveName(testCtx(t), s, "file:///the%20store", name); got != want || err != nil {
				t.Errorf("%q: got %q, %v; want %q", name, got, err, want)
			}
		}
		if _, err := snapshot.VerifyCheckpoint(testCtx(t), s, want, snapshot.VerifyOptions{Full: true}); err != nil {
			t.Errorf("%q: %v", folder, err)
		}
	}
}

func TestSavepointIsFoundByItsNumber(t *testing.T) {
	s, content := openStore(t), sampleContent()
	key := storeSavepoint(t, s, content.write(t), content.whole(), 7)
	cluster, _, _, _ := snapshot.ParseSavepointKey(key)
	for name, want := range map[string]string{"/7": key, "/8": snapshot.MetadataKey(cluster, 8)} {
		if got, err := snapshot.ResolveName(testCtx(t), s, "file:///store", string(cluster)+name); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestTheStoreItselfIsNoCheckpoint(t *testing.T) {
	for _, name := range []string{"file:///store", "file:///store/"} {
		_, err := snapshot.ResolveName(testCtx(t), openStore(t), "file:///store", name)
		if !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), "is the object store itself") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

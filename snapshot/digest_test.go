package snapshot_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// summed returns a directory with a table and another file, and its manifest from SumFiles.
func summed(t *testing.T, cache *snapshot.HashCache) (string, *snapshot.Manifest) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"1.sst": "123456789", "CURRENT": "MANIFEST-1"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := sampleContent().manifest()
	var err error
	if m.Files, err = snapshot.SumFiles(testCtx(t), dir, cache); err != nil {
		t.Fatal(err)
	}
	return dir, m
}

// rot changes a file as a disk would, without a new time.
func rot(t *testing.T, path string) {
	t.Helper()
	st, err := os.Stat(path)
	if err == nil {
		err = errors.Join(os.WriteFile(path, []byte("123456780"), 0o600), os.Chtimes(path, st.ModTime(), st.ModTime()))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestTablesAreHashedOnlyWhenAsked(t *testing.T) {
	ctx, cache := testCtx(t), snapshot.NewHashCache()
	dir, m := summed(t, cache)
	table := snapshot.File{Name: "1.sst", Size: 9, Unhashed: true, CRC32C: 0xe3069283} // CRC-32C's check value
	if m.Files[0] != table || m.Files[1].Unhashed {
		t.Fatalf("summed as %+v", m.Files)
	}
	if err := errors.Join(snapshot.Verify(ctx, dir, m), m.HashRest(ctx, dir, cache)); err != nil {
		t.Fatal(err)
	}
	want, err := snapshot.HashFiles(ctx, dir, nil)
	if err != nil || !reflect.DeepEqual(m.Files, want) || mustEncode(t, m)[4] != 1 {
		t.Fatalf("hashed as %+v, want %+v in version 1: %v", m.Files, want, err)
	}
	if again, err := snapshot.SumFiles(ctx, dir, cache); err != nil || !reflect.DeepEqual(again, want) {
		t.Fatalf("the next snapshot has %+v, want the known hashes: %v", again, err)
	}
}

// SN13
func TestDamageOfAnUnhashedFileIsNeverHashed(t *testing.T) {
	ctx, cache := testCtx(t), snapshot.NewHashCache()
	dir, m := summed(t, cache)
	before := mustEncode(t, m)
	rot(t, filepath.Join(dir, "1.sst"))
	_, upload := snapshot.HashFiles(ctx, dir, cache)
	restarted := snapshot.NewHashCache()
	if _, err := snapshot.HashFiles(ctx, dir, restarted); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{
		"an upload":                  upload,
		"a verification":             snapshot.Verify(ctx, dir, m),
		"sending":                    m.HashRest(ctx, dir, cache),
		"sending after a restart":    m.HashRest(ctx, dir, snapshot.NewHashCache()),
		"sending after a later hash": m.HashRest(ctx, dir, restarted),
	} {
		if !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !bytes.Equal(mustEncode(t, m), before) {
		t.Error("a failure has changed the manifest")
	}
}

func TestUnhashedFilesStayOutOfObjectStores(t *testing.T) {
	_, m := summed(t, nil)
	m.Files[0].Object = "prefix/a"
	if _, err := m.Encode(); !errors.Is(err, base.ErrInvalid) {
		t.Fatal(err)
	}
}

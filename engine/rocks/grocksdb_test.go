package rocks

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

func TestHandleLayouts(t *testing.T) {
	for typ, want := range map[reflect.Type]string{
		reflect.TypeFor[grocksdb.Options]():            "rocksdb_options_t",
		reflect.TypeFor[grocksdb.DB]():                 "rocksdb_t",
		reflect.TypeFor[grocksdb.ColumnFamilyHandle](): "rocksdb_column_family_handle_t",
		reflect.TypeFor[grocksdb.Snapshot]():           "rocksdb_snapshot_t",
		reflect.TypeFor[grocksdb.WriteBatch]():         "rocksdb_writebatch_t",
	} {
		if f := typ.Field(0); f.Name != "c" || f.Type.String() != "*grocksdb._Ctype_struct_"+want {
			t.Fatalf("%v starts with %s %v; cHandle expects a pointer to %s", typ, f.Name, f.Type, want)
		}
	}
	if n := reflect.TypeFor[grocksdb.ColumnFamilyHandle]().NumField(); n != 1 {
		t.Fatalf("ColumnFamilyHandle has %d fields; replaceFamily sets only one", n)
	}

	dir := t.TempDir()
	options := grocksdb.NewDefaultOptions()
	defer options.Destroy()
	options.SetCreateIfMissing(true)
	options.SetWriteBufferSize(1234567)
	db, err := grocksdb.OpenDb(options, dir)
	must(t, err)
	defer db.Close()
	family, err := db.CreateColumnFamily(options, "state")
	must(t, err)
	defer family.Destroy()
	var w writer
	w.init()
	defer w.destroy()
	for range 2 { // sequence numbers 1, then 2 and 3
		w.batch.PutCF(family, []byte("k"), nil)
		must(t, db.Write(w.options, w.batch))
	}
	snapshot := db.NewSnapshot()
	defer db.ReleaseSnapshot(snapshot)
	if got, want := nativeDescribe(options, db, family, snapshot, w.batch), "1234567 "+dir+" state 3 2"; got != want {
		t.Errorf("C++ sees %q, want %q", got, want)
	}
}

func TestEveryPropertyExists(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	meta := (*s.families.Load())[engine.MetaFamily]
	for _, name := range []string{
		propKeys, propDiskBytes, propMemtableBytes, propPendingCompaction, propLevel0Files,
		propWriteStopped, propDelayedWriteRate, propActiveEntries, propImmutableMemtables,
	} {
		if v := s.db.GetPropertyCF(name, meta.handle); v == "" || strings.Trim(v, "0123456789") != "" {
			t.Errorf("%s is %q, want a number", name, v)
		}
	}
}

// The errors come from the library, under a path that itself reads like a status.
func TestLibraryErrorsKeepTheirClass(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "Corruption: IO error: No space left on device")
	s := openTest(t, newTestDriver(t, Options{}), dir)
	expect := func(err, want error) {
		t.Helper()
		if !errors.Is(err, want) || errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%v: want class %v", err, want)
		}
	}
	_, err := newTestDriver(t, Options{}).Open(dir)
	expect(err, base.ErrConflict)
	_, err = listFamilies(filepath.Join(dir, "missing"))
	expect(err, base.ErrCorrupt)
	_, err = listFamilies(filepath.Join(dir, currentFile))
	expect(err, base.ErrDiskFailed)
	expect(s.linkFiles(dir), base.ErrInvalid)

	damaged := t.TempDir()
	must(t, os.WriteFile(filepath.Join(damaged, currentFile), []byte("x"), 0o644))
	_, err = listFamilies(damaged)
	expect(err, base.ErrCorrupt)

	put(t, s, engine.MetaFamily, "k", "v")
	s.db.DisableManualCompaction()
	expect(s.Compact(), base.ErrClosed)
	expect(classify(errors.New("Result incomplete: cancelled")), context.Canceled)
	expect(classify(errors.New("IO error: While pread offset 1 len 9: /d/1.sst: Input/output error")), syscall.EIO)
	expect(classify(errors.New("Resource busy: ")), base.ErrInternal)
}

func TestFailedManifestWriteStopsTheStore(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	var b engine.Batch
	b.Put(engine.MetaFamily, []byte("k"), nil)
	_ = s.manifestFailed(errors.New("Invalid argument: Column family already exists"))
	must(t, s.Write(&b))
	_ = s.manifestFailed(errors.New("IO error: While appending to file: MANIFEST-000005"))
	for i, err := range []error{s.Write(&b), s.Flush(), s.EnsureFamily(1, scanned)} {
		if !errors.Is(err, base.ErrDiskFailed) {
			t.Errorf("call %d: %v, want a failed disk", i, err)
		}
	}
}

func TestHeldFamilyOutlivesItsDrop(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	before := LiveObjects()
	must(t, s.EnsureFamily(1, scanned))
	held := LiveObjects()
	_, release := s.holdFamilies()
	must(t, s.DropFamily(1))
	during := LiveObjects()
	release()
	if after := LiveObjects(); during != held || after != before {
		t.Errorf("%d objects while held and %d after, want %d and %d", during, after, held, before)
	}
}

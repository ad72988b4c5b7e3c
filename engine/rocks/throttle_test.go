package rocks

import (
	"crypto/rand"
	"path/filepath"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
)

// owes reports whether a write makes the next one wait.
func owes(t *testing.T, s *Store) bool {
	t.Helper()
	var b engine.Batch
	b.Put(1, inCell(0), make([]byte, lookBytes))
	must(t, s.Write(&b))
	return s.throttle.owed.Load() > 0
}

func TestWritesSlowDownStepByStepBeforeRocksDBStallsThem(t *testing.T) {
	for files := 1; files <= heaviestFiles; files++ {
		before, now := delayOf(1<<20, files-1), delayOf(1<<20, files)
		if files < throttleFiles && now > 0 || files >= throttleFiles && now <= before || files > throttleFiles && now > 2*before {
			t.Errorf("a MiB waits %v at %d files, after %v", now, files, before)
		}
	}
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	func() {
		defer holdCompactions()()
		for files := range throttleFiles + 1 {
			if got := owes(t, s); got != (files == throttleFiles) || s.Stats().WriteStalled {
				t.Fatalf("with %d files on level 0, writes wait: %t", files, got)
			}
			must(t, s.Flush())
		}
	}()
	must(t, s.Compact())
	if owes(t, s) {
		t.Error("writes still wait after the compaction")
	}
}

// ingest adds a file on the lowest level that has none of its keys yet.
func ingest(t *testing.T, s *Store, mib int) {
	t.Helper()
	env, options, how := grocksdb.NewDefaultEnvOptions(), grocksdb.NewDefaultOptions(), grocksdb.NewDefaultIngestExternalFileOptions()
	defer env.Destroy()
	defer options.Destroy()
	defer how.Destroy()
	options.SetCompression(grocksdb.NoCompression)
	how.SetMoveFiles(true)
	w := grocksdb.NewSSTFileWriter(env, options)
	defer w.Destroy()
	path := filepath.Join(t.TempDir(), "rows.sst")
	must(t, w.Open(path))
	value := make([]byte, 1<<20)
	for i := range mib {
		must(t, w.Put(inCell(uint64(1+i)), value))
	}
	must(t, w.Finish())
	must(t, s.inFamily(1, "ingesting", func(f *family) error { return s.db.IngestExternalFileCF(f.handle, []string{path}, how) }))
}

func TestWritesSlowDownWhileLowerLevelsAreBehind(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	func() {
		defer holdCompactions()()
		ingest(t, s, 70)
		if owes(t, s) {
			t.Fatal("writes wait although all rows are on the last level")
		}
		ingest(t, s, 120)
		if got, stats := owes(t, s), s.Stats(); !got || stats.Level0Files > 0 {
			t.Fatalf("with a large level above the last and %d files on level 0, writes wait: %t", stats.Level0Files, got)
		}
	}()
	eventually(t, "the compactions have ended", func() bool { return s.Stats().PendingCompact == 0 })
	if owes(t, s) {
		t.Error("writes still wait after the compactions")
	}
}

func TestLargeWritesPayInFullAndSmallOnesWaitBriefly(t *testing.T) {
	var th throttle
	th.files.Store(heaviestFiles)
	th.owed.Store(int64(maxOwed))
	for bytes, want := range map[int]time.Duration{0: maxDelay, 1 << 10: maxDelay, 1 << 20: delayOf(1<<20, heaviestFiles), 64 << 20: maxOwed} {
		if got := th.nextWait(bytes); got != want {
			t.Errorf("a write of %d bytes waits %v, want %v", bytes, got, want)
		}
	}
	if th.owed.Store(0); th.nextWait(64<<20) != 0 {
		t.Error("a write waits although nothing is owed")
	}
}

func TestFileChecksumIsThatOfRocksDB(t *testing.T) {
	data := []byte(rand.Text() + rand.Text())
	for size := range len(data) {
		for cut := range size + 1 {
			if !checksumsAgree(data[:size], cut) {
				t.Fatalf("%q, cut at %d", data[:size], cut)
			}
		}
	}
}

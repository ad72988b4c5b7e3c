package rocks

import (
	"crypto/rand"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func TestWritesSlowDownStepByStepBeforeRocksDBStallsThem(t *testing.T) {
	for files := 1; files <= heaviestFiles; files++ {
		before, now := delayOf(1<<20, files-1), delayOf(1<<20, files)
		if files < throttleFiles && now > 0 || files >= throttleFiles && now <= before || files > throttleFiles && now > 2*before {
			t.Errorf("a MiB waits %v at %d files, after %v", now, files, before)
		}
	}
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	owes := func() bool {
		var b engine.Batch
		b.Put(1, inCell(0), make([]byte, lookBytes))
		must(t, s.Write(&b))
		return s.throttle.owed.Load() > 0
	}
	func() {
		defer holdCompactions()()
		for files := range throttleFiles + 1 {
			if got := owes(); got != (files == throttleFiles) || s.Stats().WriteStalled {
				t.Fatalf("with %d files on level 0, writes wait: %t", files, got)
			}
			must(t, s.Flush())
		}
	}()
	must(t, s.Compact())
	if owes() {
		t.Error("writes still wait after the compaction")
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

package rocks

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

// While one compaction has the older files of level 0, RocksDB merges any four newer ones into
// another file of that level. Three of them have deletions from before the call of Compact.
func TestCompactBesideACompactionWithinLevel0(t *testing.T) {
	const rows, valueBytes, lastLevel = 200, 1 << 10, 6
	s := openTest(t, newTestDriver(t, Options{BackgroundJobs: 8}), t.TempDir())
	must(t, s.EnsureFamily(1, partFamilies[1]))
	flush := func(files int, change func(b *engine.Batch, key []byte)) {
		for range files {
			var b engine.Batch
			for i := range rows {
				change(&b, fmt.Appendf([]byte{0}, "key%d", i))
			}
			must(t, s.Write(&b))
			must(t, s.Flush())
		}
	}
	awaitPaused := func(want uint64) {
		t.Helper()
		eventually(t, "RocksDB has picked its files", func() bool { n, _ := s.compactionWaits(); return n == want })
	}
	awaitWaiting := func() {
		t.Helper()
		_, before := s.compactionWaits() // the next wait may follow from an earlier look at the files
		eventually(t, "Compact waits", func() bool { _, n := s.compactionWaits(); return n > before+1 })
	}
	random := rand.NewChaCha8([32]byte{})
	remove := func(b *engine.Batch, key []byte) { b.Delete(1, key) }

	s.pauseCompactions(0, lastLevel)
	defer s.pauseCompactions()
	flush(4, func(b *engine.Batch, key []byte) {
		value := make([]byte, valueBytes)
		_, _ = random.Read(value)
		b.Put(1, key, value)
	})
	awaitPaused(1)
	flush(3, remove)
	compacted := make(chan error, 1)
	go func() { compacted <- s.Compact() }()
	awaitWaiting()
	flush(1, remove)
	awaitPaused(2)
	s.pauseCompactions(0)
	data := (*s.families.Load())[1]
	eventually(t, "the values are on the last level", func() bool { return s.property(data, propLevel0Files) == 4 })
	awaitWaiting()
	s.pauseCompactions()
	must(t, <-compacted)
	if left := s.property(data, "rocksdb.live-sst-files-size"); left != 0 {
		t.Errorf("%d bytes are left, with %d files on level 0", left, s.property(data, propLevel0Files))
	}
}

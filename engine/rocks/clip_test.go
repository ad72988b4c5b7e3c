package rocks

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

// While one compaction has the older files of level 0, RocksDB merges any four newer ones into
// another file of that level. The file with the clip's tombstones is the fourth.
func TestClipBesideACompactionWithinLevel0(t *testing.T) {
	const groups, rowsPerGroup = 8, 100
	s := openTest(t, newTestDriver(t, Options{BackgroundJobs: 8}), t.TempDir())
	must(t, s.EnsureFamily(1, partFamilies[1]))
	random := rand.NewChaCha8([32]byte{})
	flush := func(files, valueBytes int) {
		for range files {
			var b engine.Batch
			for i := range groups * rowsPerGroup {
				value := make([]byte, valueBytes)
				_, err := random.Read(value)
				must(t, err)
				b.Put(1, fmt.Appendf([]byte{byte(i % groups)}, "key%d-%d", i, random.Uint64()), value)
			}
			must(t, s.Write(&b))
			must(t, s.Flush())
		}
	}
	flush(4, 8<<10)
	flush(3, 1)
	must(t, s.Clip(t.Context(), []engine.FamilyID{1}, []byte{groups / 2}, nil))
	if got, want := len(entries(t, s, 1, nil, nil)), 7*rowsPerGroup*groups/2; got != want || s.Stats().Level0Files > 0 {
		t.Errorf("%d rows are left, want %d; %d files are on level 0", got, want, s.Stats().Level0Files)
	}
}

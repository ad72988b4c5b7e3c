package rocks

import (
	"crypto/rand"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

// A compaction reads the horizon when it starts, and keeps what has expired since.
func TestDropExpiredOutlastsACompactionThatStartedEarlier(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	release := holdCompactions()
	defer release()
	for range 4 { // the files on level 0 that start a compaction
		var b engine.Batch
		for i := range uint64(20_000) {
			b.Put(1, inCell(i), append(engine.AppendHeader(nil, engine.Header{TimestampMs: 5}), rand.Text()...))
		}
		must(t, s.Write(&b))
		must(t, s.Flush())
	}
	release()
	data := (*s.families.Load())[1]
	eventually(t, "the compaction has begun", func() bool {
		return s.property(data, "rocksdb.num-running-compactions") > 0 || s.Stats().Level0Files == 0
	})
	must(t, s.SetHorizon(1, 5))
	must(t, s.DropExpired(t.Context(), 1))
	if left := s.property(data, "rocksdb.estimate-num-keys"); left != 0 {
		t.Errorf("%d expired values are left", left)
	}
}

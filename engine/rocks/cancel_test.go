package rocks

import (
	"context"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func TestACancelledCompactionSparesConcurrentAndLaterOnes(t *testing.T) {
	const lastLevel = 6
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, partFamilies[1]))
	s.pauseCompactions(lastLevel)
	defer s.pauseCompactions()
	for range 4 { // the files on level 0 that start a compaction
		var b engine.Batch
		b.Put(1, []byte("key"), []byte("value"))
		must(t, s.Write(&b))
		must(t, s.Flush())
	}
	eventually(t, "RocksDB has picked its files", func() bool { n, _ := s.compactionWaits(); return n == 1 })
	compacted := make(chan error, 1)
	go func() { compacted <- s.Compact() }()

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 5 {
		if err := s.DropExpired(ctx, 1); !errors.Is(err, context.Canceled) {
			t.Fatalf("the cancelled compaction: %v", err)
		}
	}
	s.pauseCompactions()
	must(t, <-compacted)
	must(t, s.Compact())
}

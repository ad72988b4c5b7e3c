package rocks

import (
	"bytes"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func TestAScanThatReadsOnceLeavesTheBlockCacheAlone(t *testing.T) {
	const rows, size = 2000, 1000
	s, below := openCached(t, Options{}, 0)
	must(t, s.EnsureFamily(1, collected))
	var b engine.Batch
	for i := range uint64(rows) {
		b.Put(1, inCell(i), bytes.Repeat([]byte{byte(i)}, size))
	}
	must(t, s.Write(&b))
	must(t, s.Flush())
	eventually(t, "the memtable, which counts as cache, is freed", func() bool { return below.driver.MemtableBytes() < rows*size/2 })
	growth := func(o engine.ScanOptions) int64 {
		before, n := below.driver.CacheBytes(), 0
		it := s.Scan(1, nil, nil, o)
		for it.Next() {
			n++
		}
		must(t, it.Err())
		it.Close()
		if n != rows {
			t.Fatalf("the scan gave %d of %d rows", n, rows)
		}
		return int64(below.driver.CacheBytes() - before)
	}
	if once, usual := growth(engine.ScanOptions{Once: true}), growth(engine.ScanOptions{}); once > rows*size/4 || usual < rows*size/2 {
		t.Fatalf("the cache grew by %d bytes with Once, and then by %d without", once, usual)
	}
}

package rocks

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/accel"
)

var (
	oneCell   = []byte("\x01" + escaped("k") + "\x01")
	cellEnd   = []byte("\x01" + escaped("k") + "\x02")
	collected = engine.FamilyOptions{Use: engine.UseScanned, GroupWidth: 1}
)

func inCell(n uint64) []byte {
	return binary.BigEndian.AppendUint64(oneCell[:len(oneCell):len(oneCell)], n)
}

// openCached returns a store as a node opens it, and its engine.
func openCached(t *testing.T, o Options, cacheBytes int64) (engine.Store, *Store) {
	t.Helper()
	below := &keepingDriver{Driver: newTestDriver(t, o)}
	s, err := accel.NewDriver(below, cacheBytes).Open(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s, below.last.(*Store)
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
	}
}

func TestScansCostWhatIsLiveNotWhatWasDeleted(t *testing.T) {
	const changes = 20_000
	random := rand.New(rand.NewPCG(1, 2))
	ascending := func(i uint64) uint64 { return i }
	for name, c := range map[string]struct {
		key         func(i uint64) uint64
		live, batch int
		limit       int
	}{
		"queue":           {ascending, 1, 5, 0},
		"head of a queue": {ascending, 1000, 5, 1},
		"descending keys": {func(i uint64) uint64 { return ^i }, 3, 5, 0},
		"random keys":     {func(uint64) uint64 { return random.Uint64() }, 1, 1, 0},
		"replaced list":   {ascending, 100, 100, 129},
	} {
		for _, cacheBytes := range []int64{0, 64 << 20} {
			t.Run(fmt.Sprintf("%s/cache=%d", name, cacheBytes), func(t *testing.T) {
				s, below := openCached(t, Options{}, cacheBytes)
				must(t, s.EnsureFamily(1, collected))
				var live [][]byte
				for i := 0; i < changes; {
					var b engine.Batch
					for end := i + c.batch; i < end; i++ {
						live = append(live, inCell(c.key(uint64(i))))
						b.Put(1, live[len(live)-1], []byte("v"))
						if len(live) > c.live {
							b.Delete(1, live[0])
							live = live[1:]
						}
					}
					must(t, s.Write(&b))
					want := len(live)
					if c.limit > 0 {
						want = min(want, c.limit)
					}
					if got := len(collect(t, s, 1, oneCell, cellEnd, engine.ScanOptions{Limit: c.limit})); got != want {
						t.Fatalf("after %d changes: %d entries, want %d", i, got, want)
					}
				}
				// Without gaps, a scan walks over all the changes before it.
				if perScan := below.upkeep.skipped.Load() / int64(changes/c.batch); perScan > int64(100+3*c.batch) {
					t.Errorf("a scan walked over %d deleted rows on average", perScan)
				}
				if cached := s.(*accel.Store).CacheStats().Keys; cached > 2000 {
					t.Errorf("the cache holds %d keys, which every scan walks over", cached)
				}
			})
		}
	}
}

func TestDeletedRowsAreCompactedAway(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	var b engine.Batch
	for i := range uint64(20_000) {
		b.Put(1, inCell(i), []byte("v"))
		if i%100 != 0 {
			b.Delete(1, inCell(i))
		}
	}
	b.Put(engine.MetaFamily, []byte("applied"), nil) // as every batch of a shard ends
	must(t, s.Write(&b))
	eventually(t, "a scan meets no deleted row", func() bool {
		v, err := s.NewView() // RocksDB looks at its bottom level when a view is closed
		must(t, err)
		defer v.Close()
		before := s.upkeep.skipped.Load()
		if n := collectKeys(v, 1, oneCell, cellEnd); n != 200 {
			t.Fatalf("%d keys", n)
		}
		return s.upkeep.skipped.Load() == before
	})
}

func TestRangeDeletionsDoNotPileUpInMemtables(t *testing.T) {
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	must(t, s.EnsureFamily(1, collected))
	for i := range uint64(maxRangeDeletions + 1) {
		var b engine.Batch
		b.DeleteRange(1, inCell(2*i), inCell(2*i+1))
		must(t, s.Write(&b))
	}
	eventually(t, "the memtable is flushed", func() bool { return s.property((*s.families.Load())[1], propActiveEntries) == 0 })
}

func TestIdleStatesTakeAlmostNoMemtableMemory(t *testing.T) {
	const states = 100
	s, below := openCached(t, Options{}, 0)
	taken := func() uint64 { return below.driver.MemtableBytes() / states }
	for id := engine.FamilyID(1); id <= states; id++ {
		must(t, s.EnsureFamily(id, engine.FamilyOptions{Use: engine.UsePoint, GroupWidth: 1}))
		put(t, s, id, string(oneCell), "v")
	}
	if n := taken(); n > 4<<10 {
		t.Errorf("%d bytes for a state with one key", n)
	}
	for id := engine.FamilyID(1); id <= states; id++ {
		must(t, below.SetUse(id, engine.UsePoint))
	}
	must(t, s.Flush())
	eventually(t, "empty hash memtables have no buckets", func() bool { return taken() <= 4<<10 })
}

func TestFilesAndManifestStayBoundedUnderManySmallCheckpoints(t *testing.T) {
	const checkpoints = 300
	dir, to := t.TempDir(), t.TempDir()
	s := openTest(t, newTestDriver(t, Options{}), dir)
	must(t, s.EnsureFamily(1, collected))
	for i := range uint64(checkpoints) {
		put(t, s, 1, string(inCell(i))+strings.Repeat("k", 100), "v")
		if i%50 != 49 { // a flush is the part of a checkpoint that makes files
			must(t, s.Flush())
			continue
		}
		copied := filepath.Join(to, strconv.FormatUint(i, 10))
		must(t, s.Checkpoint(copied))
		manifests, err := filepath.Glob(filepath.Join(copied, "MANIFEST-*"))
		must(t, err)
		info, err := os.Stat(manifests[0])
		must(t, err)
		if info.Size() > 72<<10 {
			t.Fatalf("checkpoint %d has a MANIFEST of %d bytes", i, info.Size())
		}
	}
	eventually(t, "few files are left", func() bool {
		files, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		must(t, err)
		return len(files) <= 40
	})
	if n := collectKeys(s, 1, nil, nil); n != checkpoints {
		t.Errorf("%d elements are left", n)
	}
}

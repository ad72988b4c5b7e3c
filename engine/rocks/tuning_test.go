package rocks

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

// tuned is a store with one family that writes through.
type tuned struct {
	*accel.Store
	t     *testing.T
	below *Store
}

func openTuned(t *testing.T, use engine.Use, merge engine.MergeKind) tuned {
	d := &keepingDriver{Driver: newTestDriver(t, Options{})}
	s, err := accel.NewDriver(d, 0).Open(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	must(t, s.EnsureFamily(1, engine.FamilyOptions{Use: use, Merge: merge, GroupWidth: 1}))
	return tuned{s.(*accel.Store), t, d.last.(*Store)}
}

func entryKey(i int) []byte { return append(benchKey(i), "entry"...) }

func (s tuned) fill(from, to int) {
	var b engine.Batch
	for i := from; i < to; i++ {
		b.Put(1, entryKey(i), benchValue(engine.MergeNone, 100))
	}
	must(s.t, s.Write(&b))
}

func (s tuned) set(to tuning.Switches) {
	must(s.t, s.Configure(func(engine.FamilyID) tuning.Switches { return to }))
}

func (s tuned) storage() tuning.Storage {
	st, err := s.below.Describe(1)
	must(s.t, err)
	return st
}

func TestCase_B59_ScannedStateMovesToTheSkipListAndBack(t *testing.T) {
	s := openTuned(t, engine.UsePoint, engine.MergeNone)
	readMuch := func() {
		for i := range 1000 {
			_, _, err := s.Get(1, entryKey(i))
			must(t, err)
		}
		must(t, s.Adapt())
	}
	if got := s.storage().Memtable; got != tuning.SkipList {
		t.Fatalf("a state that nobody reads has memtable %s", got)
	}
	readMuch()
	s.fill(0, maxScannedHashEntries)
	check := func(want string) {
		t.Helper()
		if got, keys := s.storage().Memtable, collectKeys(s, 1, nil, nil); got != want || keys != maxScannedHashEntries {
			t.Fatalf("memtable %s with %d keys, want %s", got, keys, want)
		}
	}
	for range 4 {
		check(tuning.Hash)
		must(t, s.Adapt())
	}
	check(tuning.SkipList)
	for range 61 {
		must(t, s.Adapt())
	}
	readMuch()
	s.fill(0, 10)
	must(t, s.Flush())
	check(tuning.Hash)
	if n, _ := s.Adaptations(); n != 3 {
		t.Errorf("%d changes, want 3", n)
	}
}

func TestFiltersFollowTheReads(t *testing.T) {
	s := openTuned(t, engine.UseScanned, engine.MergeNone)
	s.fill(0, 1000)
	after := func(intervals int, read func(i int)) uint64 {
		for range intervals {
			for i := range 1000 {
				read(i)
			}
			must(t, s.Adapt())
		}
		must(t, s.Compact())
		return s.storage().Tables[0].FilterBytes
	}
	present := after(10, func(i int) { get(t, s, 1, string(entryKey(i))) })
	absent := after(1, func(i int) { get(t, s, 1, string(entryKey(2*i))) })
	scans := after(10, func(i int) { collectKeys(s, 1, benchKey(2*i), append(benchKey(2*i), 0xff)) })
	if present != 0 || scans == 0 || absent <= scans {
		t.Errorf("filter bytes: %d after reads of present keys, %d of absent keys, %d after scans", present, absent, scans)
	}
}

// Each file has another filter, large enough for several partitions.
func TestCase_B57_B74_NoFilterHidesAKey(t *testing.T) {
	const perFile = 4000
	s := openTuned(t, engine.UseScanned, engine.MergeNone)
	for n, filter := range []string{tuning.Upper, tuning.Prefix, tuning.Off, tuning.Key} {
		s.set(tuning.Switches{Filter: filter})
		s.fill(n*perFile, (n+1)*perFile)
		if must(t, s.Flush()); filter == tuning.Upper {
			must(t, s.Compact())
		}
	}
	var keys [][]byte
	for i := range 4 * perFile {
		keys = append(keys, entryKey(i))
		prefix := benchKey(i)
		short := slices.Clone(prefix[:len(prefix)-2]) // a probe that is shorter than the filter's prefix
		if collectKeys(s, 1, prefix, append(prefix, 0xff)) != 1 || i%50 == 0 && collectKeys(s, 1, short, append(short, 0xff)) != 1 {
			t.Fatalf("a scan misses key %d", i)
		}
	}
	values, err := s.MultiGet(1, keys)
	must(t, err)
	for i, v := range values {
		if v == nil || get(t, s, 1, string(keys[i])) == "-" {
			t.Fatalf("a read misses key %d", i)
		}
	}
}

func TestOperandChainsAreBounded(t *testing.T) {
	const internalMergeCount = 13 // rocksdb_internal_merge_count, which is per thread
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	perf := grocksdb.NewPerfContext()
	defer perf.Destroy()
	for _, use := range []engine.Use{engine.UsePoint, engine.UseScanned} {
		s := openTuned(t, use, engine.MergeSum128)
		var b engine.Batch
		for range 100 {
			b.Merge(1, entryKey(0), benchValue(engine.MergeSum128, 0))
		}
		var longest uint64
		for i := range 30 {
			if must(t, s.Write(&b)); i%10 == 9 {
				must(t, s.Flush())
			}
			perf.Reset()
			collect(t, s, 1, nil, nil, engine.ScanOptions{})
			longest = max(longest, perf.Metric(internalMergeCount))
		}
		if longest == 0 || longest > 64 {
			t.Errorf("use %d: a read folded %d operands, want 1 to 64", use, longest)
		}
	}
}

// Small levels let a little data reach the lower ones by automatic compaction.
func TestLowerLevelsAreCompressedHarder(t *testing.T) {
	s := openTuned(t, engine.UseScanned, engine.MergeNone)
	f := (*s.below.families.Load())[1]
	must(t, s.below.db.SetOptionsCF(f.handle, []string{"max_bytes_for_level_base"}, []string{"65536"}))
	s.fill(0, 20_000)
	must(t, s.Compact())
	must(t, s.Compact()) // the last level is no longer the first one below L0
	for range 4 {
		s.fill(0, 50)
		must(t, s.Flush())
	}
	for deadline := time.Now().Add(2 * time.Minute); s.Stats().Level0Files > 0; pause() {
		if time.Now().After(deadline) {
			t.Fatal("level 0 was not compacted")
		}
	}
	s.fill(0, 50)
	must(t, s.Flush())
	var got []string
	for _, l := range s.storage().Tables {
		got = append(got, fmt.Sprint("L", l.Level, " ", l.Codec))
	}
	if want := []string{"L0 LZ4", "L5 LZ4", "L6 ZSTD"}; !slices.Equal(got, want) {
		t.Errorf("files %q, want %q", got, want)
	}
}

func TestCompressionSwitch(t *testing.T) {
	s := openTuned(t, engine.UsePoint, engine.MergeNone)
	s.fill(0, 100)
	for _, c := range [][2]string{{tuning.Zstd, "ZSTD"}, {tuning.LZ4, "LZ4"}, {tuning.Off, "NoCompression"}, {"", "LZ4"}} {
		s.set(tuning.Switches{Compression: c[0]})
		must(t, s.Compact())
		if got := s.storage().Tables; got[0].Codec != c[1] || collectKeys(s, 1, nil, nil) != 100 {
			t.Errorf("compression %q: %+v", c[0], got)
		}
	}
}

func TestTuningBesideWritesAndDrops(t *testing.T) {
	s := openTuned(t, engine.UsePoint, engine.MergeNone)
	beside(t, func() error {
		var b engine.Batch
		b.Put(2, entryKey(0), nil)
		return errors.Join(s.EnsureFamily(2, scanned), s.Write(&b), s.DropFamily(2))
	}, func() {
		for i := range 10 {
			s.set(tuning.Switches{Compression: []string{tuning.Zstd, tuning.Off}[i%2]})
			must(t, s.Adapt())
		}
	})
}

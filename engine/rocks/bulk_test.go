package rocks

import (
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

func TestTheLevelsOfABulkFamilyFollowItsSizeInFewSteps(t *testing.T) {
	var now uint64
	changes := 0
	follow := func(mib uint64) {
		next := bulkLevelBytes(mib<<20, now)
		if next < leastLevelBytes || next > mostLevelBytes || next > max(leastLevelBytes, mib<<20*2/3) {
			t.Fatalf("%d MiB for a family of %d", next>>20, mib)
		}
		if next != now {
			now = next
			changes++
		}
	}
	for mib := range uint64(2000) {
		follow(mib)
		follow(mib * 9 / 10) // a compaction
	}
	if now != mostLevelBytes || changes > 10 {
		t.Errorf("it grew to %d MiB in %d changes", now>>20, changes)
	}
	follow(1)
}

func TestABulkFamilyGathersMoreFilesAndKeepsLZ4(t *testing.T) {
	s := openTuned(t, engine.UseScanned, engine.MergeNone)
	s.set(tuning.Switches{Bulk: true})
	for range bulkFlushes - 1 {
		s.fill(0, 5000)
		must(t, s.Flush())
		must(t, s.Adapt())
	}
	f := (*s.below.families.Load())[1]
	files, pending := s.below.property(f, propLevel0Files), s.below.property(f, "rocksdb.compaction-pending")
	if files != bulkFlushes-1 || pending != 0 {
		t.Errorf("%d files on level 0, and %d compactions are due", files, pending)
	}
	for _, c := range [][2]string{{"", "LZ4"}, {tuning.Zstd, "ZSTD"}} {
		s.set(tuning.Switches{Bulk: true, Compression: c[0]})
		must(t, s.Compact())
		if got := s.storage().Tables; got[0].Codec != c[1] || collectKeys(s, 1, nil, nil) != 5000 {
			t.Errorf("compression %q: %+v", c[0], got)
		}
	}
}

package ancestry

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files")

func restarted(h History, name string, times int) History {
	for i := range times {
		h = h.Started(fmt.Sprint(name, i), 0)
	}
	return h
}

func TestExtends(t *testing.T) {
	copied := restarted(History{}, "shared", 2)
	seen := copied.Started("original", 0).At(5, 50)
	for name, c := range map[string]struct {
		h    History
		want bool
	}{
		"the same":                    {seen, true},
		"a restart":                   {restarted(seen, "next", 1), true},
		"a crash loop":                {restarted(seen, "next", 2*maxBoots), true},
		"trimmed past an old witness": {restarted(seen, "next", 9).Trimmed(), true},
		"recovered from IDENTITY":     {seen.At(Unknown, Unknown), true},
		"a new epoch":                 {History{Epoch: 1}, true},
		"no history":                  {History{}, false},
		"a fresh history":             {restarted(History{}, "fresh", 9), false},
		"an old copy":                 {copied, false},
		"an old copy in a crash loop": {restarted(copied, "copy", 2*maxBoots), false},
		"an image of an earlier tick": {restarted(seen.At(4, 50), "image", 1), false},
		"an image with a shorter log": {seen.At(Unknown, 49), false},
	} {
		if got := c.h.Extends(seen); got != c.want || c.h.Validate() != nil {
			t.Errorf("%s: extends = %v, %v", name, got, c.h.Validate())
		}
	}
	if seen.Extends(History{Epoch: 1}) || !seen.Extends(History{}) {
		t.Error("an older epoch must be refused, and a first history trusted")
	}
}

func TestBookKeepsItsEvidenceAndShowsOnlyWhatIsDurable(t *testing.T) {
	var failure error
	writes := 0
	b := NewBook(Record{}, func(Record) error { writes++; return failure })
	original := restarted(History{}, "original", 2)
	if !b.Observe("n2", original) || b.Observe("n2", restarted(History{}, "copy", 5)) || !reflect.DeepEqual(b.Peer("n2"), original) {
		t.Fatalf("remembered %+v", b.Peer("n2"))
	}
	failure = errors.New("no space")
	if b.Sync(t.Context(), "n2") == nil || b.Update(t.Context(), func(r *Record) { r.Own = original }) == nil || !reflect.DeepEqual(b.Saved(), Record{}) {
		t.Fatalf("after failed writes: %+v", b.Saved())
	}
	failure, writes = nil, 0
	for tick := range uint64(3) {
		b.Observe("n2", original.At(tick, 0))
		if err := b.Sync(t.Context(), "n2"); err != nil || writes != 1 {
			t.Fatalf("%d writes for one boot, %v", writes, err)
		}
	}
}

func fullRecord() Record {
	h := restarted(History{Epoch: 7}, "boot", 2).At(3, 4)
	return Record{Own: h, Log: "log", Starts: 5, SystemGeneration: 6, Addr: "h:1", Peers: map[base.NodeID]History{"n2": h}}
}

const goldenDir = "testdata/golden/v1"

func TestFormat(t *testing.T) {
	want := fullRecord()
	if *rewrite {
		if err := errors.Join(os.MkdirAll(goldenDir, 0o755), Save(vfs.OS, goldenDir, want)); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(goldenDir + "/" + FileName)
	if raw, eerr := encode(want); err != nil || eerr != nil || !bytes.Equal(raw, golden) {
		t.Fatalf("the format changed: %s, %v, %v", raw, err, eerr)
	}
	if got, err := Load(vfs.OS, goldenDir); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
	for bit := range 8 * len(golden) {
		flipped := bytes.Clone(golden)
		flipped[bit/8] ^= 1 << (bit % 8)
		for _, bad := range [][]byte{flipped, golden[:bit/8]} {
			if got, err := decode(bad); !errors.Is(err, base.ErrCorrupt) && !reflect.DeepEqual(got, want) {
				t.Fatalf("%s: %+v, %v", bad, got, err)
			}
		}
	}
	newer := envelope{Version: 2, Record: []byte("{}")}
	newer.CRC32C = newer.checksum()
	raw, err := json.Marshal(newer)
	if _, derr := decode(raw); err != nil || !errors.Is(derr, base.ErrFormatVersion) {
		t.Errorf("version 2: %v, %v", derr, err)
	}
}

func TestSavedRecordSurvivesAPowerLoss(t *testing.T) {
	disk := vfs.NewMem()
	if err := errors.Join(vfs.MkdirAllDurable(disk, "/d", 0o750), Save(disk, "/d", Record{}), Save(disk, "/d", fullRecord())); err != nil {
		t.Fatal(err)
	}
	for seed := range int64(20) {
		if got, err := Load(disk.CrashClone(seed), "/d"); err != nil || !reflect.DeepEqual(got, fullRecord()) {
			t.Fatalf("seed %d: %+v, %v", seed, got, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	raw, err := encode(fullRecord())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if _, err := decode(raw); err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrFormatVersion) {
			t.Fatalf("an error of no class: %v", err)
		}
	})
}

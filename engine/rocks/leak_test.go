package rocks

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// resident is the resident set of the process in bytes, after both allocators
// gave back what they do not use.
func resident(t *testing.T) int64 {
	t.Helper()
	debug.FreeOSMemory()
	ReleaseFreeMemory()
	b, err := os.ReadFile("/proc/self/statm")
	must(t, err)
	pages, err := strconv.ParseInt(strings.Fields(string(b))[1], 10, 64)
	must(t, err)
	return pages * int64(os.Getpagesize())
}

// B65: every native object is freed, on error paths too, and the process does
// not grow. KEELSTATE_LONG=1 runs it at full size.
func TestNativeMemoryStaysFlat(t *testing.T) {
	rounds, gets, opens := 6, 5_000, 3
	if os.Getenv("KEELSTATE_LONG") != "" {
		rounds, gets, opens = 40, 50_000, 13
	}
	d := newTestDriver(t, Options{MemoryBytes: 4 << 20, FamilyBufferBytes: 256 << 10})
	before := LiveObjects()
	s, err := d.Open(filepath.Join(t.TempDir(), "s"))
	must(t, err)
	must(t, s.EnsureFamily(1, engine.FamilyOptions{Use: engine.UsePoint, Merge: engine.MergeMax, GroupWidth: 1}))
	must(t, s.EnsureFamily(2, scanned))
	open := LiveObjects()
	var warm int64
	for round := range 3 + rounds {
		if round == 3 {
			warm = resident(t)
		}
		leakRound(t, d, s, gets, opens)
		if n := LiveObjects(); n != open {
			t.Fatalf("round %d: %d native objects, %d before", round, n, open)
		}
	}
	// What is resident without a leak goes up and down by 2.6 MB between rounds, and
	// with the tests that ran before. A leak of 16 bytes per read is 32 MB at full size.
	if now := resident(t); now > warm+max(warm/20, 4<<20) {
		t.Errorf("resident set grew from %d to %d bytes", warm, now)
	}
	must(t, s.Close())
	if n := LiveObjects(); n != before {
		t.Errorf("%d native objects after close, %d before open", n, before)
	}
}

func leakKey(i int) []byte {
	i %= 3000
	return fmt.Appendf(nil, "%c%s", i%128, escaped(strconv.Itoa(i)))
}

func leakRound(t *testing.T, d *Driver, s engine.Store, gets, opens int) {
	t.Helper()
	var b engine.Batch
	for i := range 3000 {
		b.Put(2, leakKey(i), make([]byte, 100))
		b.Merge(1, leakKey(i), append(engine.AppendHeader(nil, engine.Header{}), byte(i)))
	}
	must(t, s.Write(&b))
	v, err := s.NewView()
	must(t, err)
	for i := range gets {
		for _, r := range []engine.Reader{s, v} {
			if _, ok, err := r.Get(engine.FamilyID(1+i%2), leakKey(i)); err != nil || !ok {
				t.Fatal(ok, err)
			}
		}
	}
	var keys [][]byte
	for i := range 100 {
		keys = append(keys, leakKey(i*31), append(leakKey(i), 1))
	}
	for range gets / 100 {
		_, err := s.MultiGet(2, keys)
		must(t, err)
		it := v.Scan(1, leakKey(7), nil, engine.ScanOptions{Limit: 50})
		for it.Next() {
		}
		it.Close()
		abandoned := s.Scan(2, nil, nil, engine.ScanOptions{Reverse: true})
		abandoned.Next()
		abandoned.Close()
	}
	v.Close()
	leakErrors(t, d, s)
	for range opens {
		to := filepath.Join(t.TempDir(), "c")
		must(t, s.Checkpoint(to))
		c, err := d.Open(to)
		must(t, err)
		must(t, c.EnsureFamily(9, scanned))
		must(t, c.DropFamily(9))
		must(t, c.Close())
		must(t, os.RemoveAll(to))
	}
}

// leakErrors takes every path that fails in native code.
func leakErrors(t *testing.T, d *Driver, s engine.Store) {
	t.Helper()
	for range 20 {
		var b engine.Batch
		b.Put(2, []byte("k"), make([]byte, 1000))
		b.Merge(1, []byte("k"), nil)
		if err := s.Write(&b); !errors.Is(err, base.ErrCorrupt) {
			t.Fatal(err)
		}
		b.Reset()
		b.Put(77, []byte("k"), nil)
		if err := s.Write(&b); !errors.Is(err, base.ErrNotFound) {
			t.Fatal(err)
		}
		if err := s.Scan(77, nil, nil, engine.ScanOptions{}).Err(); !errors.Is(err, base.ErrNotFound) {
			t.Fatal(err)
		}
	}
	bad := filepath.Join(t.TempDir(), "bad")
	must(t, engine.ClaimDirectory(bad, marker))
	must(t, os.WriteFile(filepath.Join(bad, currentFile), bytes.Repeat([]byte{'x'}, 100), 0o644))
	if _, err := d.Open(bad); err == nil {
		t.Fatal("damaged store was opened")
	}
	if err := s.Checkpoint(filepath.Join(bad, currentFile, "c")); err == nil {
		t.Fatal("checkpoint below a file")
	}
}

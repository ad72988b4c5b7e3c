package rocks

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

const flushedRows = 1000

// flushedStore has one table in family 1, with a block for each row. All keys are in key group 0.
func flushedStore(t *testing.T) *Store {
	s, below := openCached(t, Options{}, 0)
	must(t, s.EnsureFamily(1, engine.FamilyOptions{Use: engine.UsePoint, GroupWidth: 1}))
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 4<<10)
	var b engine.Batch
	for i := range flushedRows {
		_, _ = random.Read(value)
		b.Put(1, fmt.Appendf([]byte{0}, "%04d", i), value)
	}
	must(t, s.Write(&b))
	must(t, s.Flush())
	return below
}

func hashFamily(s *Store) error {
	_, err := state.Layout{M: 8}.HashGroup(s, []*state.Declaration{{ID: 1}}, 0)
	return err
}

// readCalls counts the system calls with which f reads.
func readCalls(t *testing.T, f func()) int {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	count := func() (calls int) {
		text, err := os.ReadFile("/proc/thread-self/io")
		must(t, err)
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d", new(int64), new(int64), &calls)
		must(t, err)
		return calls
	}
	before := count()
	f()
	return count() - before
}

func TestAHashReadsManyBlocksWithOneCall(t *testing.T) {
	s := flushedStore(t)
	idle := readCalls(t, func() {})
	calls := readCalls(t, func() { must(t, hashFamily(s)) }) - idle
	t.Logf("%d calls for %d blocks", calls, flushedRows)
	if calls == 0 || calls > flushedRows/10 {
		t.Errorf("want between 1 and %d calls", flushedRows/10)
	}
}

func TestReadaheadReportsADamagedTable(t *testing.T) {
	const place = 3<<19 + 100
	damages := map[string]func(*os.File) error{
		"cut": func(f *os.File) error { return f.Truncate(place) },
		"overwritten": func(f *os.File) error {
			_, err := f.WriteAt([]byte("damage"), place)
			return err
		},
	}
	for reader, read := range map[string]func(*Store) error{"hash": hashFamily, "compaction": (*Store).Compact} {
		for name, damage := range damages {
			t.Run(reader+"/"+name, func(t *testing.T) {
				s := flushedStore(t)
				tables, err := filepath.Glob(filepath.Join(s.dir, "*.sst"))
				must(t, err)
				for _, table := range tables {
					f, err := os.OpenFile(table, os.O_WRONLY, 0)
					must(t, err)
					info, err := f.Stat()
					must(t, err)
					if info.Size() > place {
						must(t, damage(f))
					}
					must(t, f.Close())
				}
				if err := read(s); !errors.Is(err, base.ErrCorrupt) {
					t.Errorf("got %v, want corruption", err)
				}
			})
		}
	}
}

package rocks

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func groupRow(width, group int, key string, suffix uint64) []byte {
	row := binary.BigEndian.AppendUint16(nil, uint16(group))[2-width:]
	return binary.BigEndian.AppendUint64(append(row, escaped(key)...), suffix)
}

// Rows of the empty key are inserted by a hint, which must not matter for where they go.
func TestRowsOfTheEmptyKeyAreInOrderWhereverTheyFall(t *testing.T) {
	for width := 1; width <= 2; width++ {
		s := openTest(t, newTestDriver(t, Options{FamilyBufferBytes: 64 << 20, MemoryBytes: 256 << 20}), filepath.Join(t.TempDir(), "s"))
		must(t, s.EnsureFamily(1, engine.FamilyOptions{Use: engine.UseScanned, GroupWidth: width}))
		random, model := rand.New(rand.NewPCG(1, uint64(width))), map[string]string{}
		var b engine.Batch
		for i := range uint64(20_000) {
			suffix := [...]uint64{i, i, i / 100, random.Uint64N(i + 1), 1<<32 - i}[random.IntN(5)]
			group := random.IntN(3) + random.IntN(3)<<8*(width-1)
			row := groupRow(width, group, [...]string{"", "", "", "\x00", "k"}[random.IntN(5)], suffix)
			if random.IntN(10) == 0 {
				b.Delete(1, row)
				delete(model, string(row))
			} else {
				b.Put(1, row, fmt.Append(nil, i))
				model[string(row)] = fmt.Sprint(i)
			}
		}
		must(t, s.Write(&b))
		var want []string
		for _, row := range slices.Sorted(maps.Keys(model)) {
			if want = append(want, row+"="+model[row]); get(t, s, 1, row) != model[row] {
				t.Fatalf("width %d: row %x is %q, want %q", width, row, get(t, s, 1, row), model[row])
			}
		}
		if got := collect(t, s, 1, nil, nil, engine.ScanOptions{}); !slices.Equal(got, want) {
			t.Errorf("width %d: a scan has %d rows, want %d in order", width, len(got), len(want))
		}
	}
}

// BenchmarkAppendToGroups adds rows as a change feed does. Only those of the empty key have hints.
func BenchmarkAppendToGroups(b *testing.B) {
	for _, key := range []string{"", "k"} {
		b.Run(fmt.Sprintf("key=%q", key), func(b *testing.B) {
			s, random := benchStore(b, engine.UseScanned, engine.MergeNone, false), rand.New(rand.NewPCG(1, 2))
			var w engine.Batch
			v, sequence := benchValue(engine.MergeNone, 100), uint64(0)
			for b.Loop() {
				w.Reset()
				for range 100 {
					sequence++
					w.Put(1, groupRow(1, random.IntN(32), key, sequence), v)
				}
				must(b, s.Write(&w))
			}
			b.ReportMetric(float64(sequence)/b.Elapsed().Seconds(), "ops/s")
		})
	}
}

package rocks

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func TestManualCompactionsWriteFilesOfTheTargetSize(t *testing.T) {
	const entries, valueBytes = 1200, 32 << 10 // more than two files
	key := func(i int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(i)) }
	ids := []engine.FamilyID{1}
	for name, c := range map[string]struct {
		run  func(*Store) error
		keys int
	}{
		"compact": {(*Store).Compact, entries},
		"clip":    {func(s *Store) error { return s.Clip(t.Context(), ids, key(10), key(entries-10)) }, entries - 20},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDriver(t, Options{MemoryBytes: 256 << 20, FamilyBufferBytes: 64 << 20})
			s := openTest(t, d, t.TempDir())
			must(t, s.EnsureFamily(1, scanned))
			random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
			for i := range entries {
				_, _ = random.Read(value) // never fails
				put(t, s, 1, string(key(i)), string(value))
			}
			must(t, c.run(s))
			for _, file := range s.db.GetLiveFilesMetaData() {
				if file.Size > targetFileBytes*11/10 {
					t.Errorf("%s has %d bytes; the target is %d", file.Name, file.Size, targetFileBytes)
				}
			}
			// The split files must still be importable.
			into := openTest(t, d, t.TempDir())
			must(t, into.EnsureFamily(1, scanned))
			must(t, into.Absorb(t.Context(), ids, []engine.Store{s}))
			if n := len(collect(t, into, 1, nil, nil, engine.ScanOptions{KeysOnly: true})); n != c.keys {
				t.Errorf("%d keys, want %d", n, c.keys)
			}
		})
	}
}

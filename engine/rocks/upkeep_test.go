package rocks

import (
	"path/filepath"
	"testing"
)

// After late compactions or held merges, a store catches up without a further write or flush.
func TestAnIdleStoreMergesItsSmallFiles(t *testing.T) {
	const flushes, mergedAtOnce = 18, 8
	for name, hold := range map[string]func(*Store) (release func()){
		"late compactions": func(*Store) func() { return holdCompactions() },
		"held merges":      (*Store).holdMerges,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := openTest(t, newTestDriver(t, Options{}), dir)
			must(t, s.EnsureFamily(1, collected))
			files := func() int {
				names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
				must(t, err)
				return len(names)
			}
			func() {
				defer hold(s)()
				for i := range uint64(flushes) {
					put(t, s, 1, string(inCell(i)), "v")
					must(t, s.Flush())
				}
				eventually(t, "upkeep has had its turn", func() bool { return !s.upkeep.running.Load() })
			}()
			eventually(t, "small files are merged", func() bool { return files() <= flushes-mergedAtOnce+1 })
			eventually(t, "upkeep ends", func() bool { return !s.upkeep.due.Load() && !s.upkeep.running.Load() })
			if n := collectKeys(s, 1, nil, nil); n != flushes {
				t.Errorf("%d elements are left", n)
			}
		})
	}
}

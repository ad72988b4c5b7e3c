//go:build linux

package faultfs

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

// Stores make a checkpoint while the one before it is removed. Several at once make threads wait for a processor.
func TestAFileIsLinkedWhileItLosesAnotherName(t *testing.T) {
	fs := mounted(t, Options{})
	var stores sync.WaitGroup
	defer stores.Wait()
	for i := range 8 {
		table := func(kind string) string {
			dir := fs.file(kind + strconv.Itoa(i))
			must(t, os.Mkdir(dir, 0o755))
			return filepath.Join(dir, "table")
		}
		file, older, newer := table("store"), table("older"), table("newer")
		must(t, put(t, file, "rows").Close())
		must(t, os.Link(file, older))
		stores.Go(func() {
			for round := range 1000 {
				removed := make(chan error)
				go func() { removed <- os.Remove(older) }()
				if err := errors.Join(os.Link(file, newer), <-removed); err != nil {
					t.Errorf("round %d: %v", round, err)
					return
				}
				older, newer = newer, older
			}
		})
	}
}

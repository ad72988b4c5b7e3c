package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestUnfinishedCopiesOfAStoreAreRemoved(t *testing.T) {
	eachEngine(t, func(t *testing.T, e string) {
		k := newKit(t, testcluster.Options{Engine: e, Nodes: 1})
		k.mustWrite(k.add("s", 7))
		k.Stop(0)
		left := []string{"1/store-1.tmp", "1/store-2.making", "1/store-3.making.tmp", "split.tmp", "split.tmp.making"}
		for _, name := range left {
			if err := os.MkdirAll(filepath.Join(k.Dir(0), "groups/1", name, "files"), 0o750); err != nil {
				t.Fatal(err)
			}
		}
		k.Start(0)
		k.WaitReady()
		k.Eventually("the copies are gone", func() error {
			for _, name := range left {
				if _, err := os.Stat(filepath.Join(k.Dir(0), "groups/1", name)); !errors.Is(err, os.ErrNotExist) {
					return fmt.Errorf("%s is there", name)
				}
			}
			return nil
		})
		if got := k.sum("s"); got != 7 {
			t.Errorf("the sum is %d", got)
		}
	})
}

package replica

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/cluster/internal/recovery"
)

func TestARecoveryPassesOverUnfinishedCopies(t *testing.T) {
	dir, seen := t.TempDir(), 0
	for _, suffix := range []string{".tmp", ".tmp.making", ".tmp.making.tmp"} {
		if err := os.MkdirAll(filepath.Join(dir, "groups/1/1/absorb-2-9"+suffix), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	n := NewManager(t.Context(), nil, Options{DataDir: dir})
	err := n.KeptCopies(t.Context(), func(name string, found []recovery.Copy, err error) {
		if seen++; len(found) > 0 || err != nil {
			t.Errorf("%s: %v, %v", name, found, err)
		}
	})
	if err != nil || seen != 3 {
		t.Fatalf("%d directories, %v", seen, err)
	}
}

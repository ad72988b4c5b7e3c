package rocks

import (
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/keelstate/keelstate/engine"
)

func TestWakingLeavesCheckpointsWhole(t *testing.T) {
	d := newTestDriver(t, Options{})
	s := openTest(t, d, t.TempDir())
	must(t, s.wake())
	for i := range 10 {
		dir, value := filepath.Join(t.TempDir(), "checkpoint"), strconv.Itoa(i)
		put(t, s, engine.MetaFamily, "k", value)
		must(t, s.whileWaking(100*time.Microsecond, func() error { return s.Checkpoint(dir) }))
		if got := get(t, openTest(t, d, dir), engine.MetaFamily, "k"); got != value {
			t.Fatalf("checkpoint %d has %q", i, got)
		}
	}
}

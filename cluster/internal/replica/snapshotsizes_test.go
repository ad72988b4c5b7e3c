package replica

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func TestLogsThatGrowAlikeAreCutAtDifferentSizes(t *testing.T) {
	const mib = 1 << 20
	sizes := map[uint64]bool{}
	for node := range 3 {
		o := Options{NodeID: base.NodeID(fmt.Sprint("n", node)), LogMaxBytes: 64 * mib, LogKeepBytes: 16 * mib}
		for shard := range base.GroupID(4) {
			due, late := o.snapshotSizes(shard+1, 0)
			if due < 52*mib || due > late || late != o.LogMaxBytes {
				t.Errorf("a log is cut between %d and %d bytes", due, late)
			}
			sizes[due/mib] = true
			if due, _ := o.snapshotSizes(shard+1, 200*mib); due < 236*mib {
				t.Errorf("200 MiB that are kept for a follower are cut again at %d bytes", due)
			}
		}
	}
	if len(sizes) < 6 {
		t.Errorf("12 replicas are cut at %d different sizes", len(sizes))
	}
}

package raftgroup

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

func TestLogThatContradictsTheSnapshotIsDroppedAtStart(t *testing.T) {
	for term, wantLast := range map[uint64]uint64{1: 10, 2: 0} {
		g, snaps := heldBy(t, 0, 1, 10)
		if _, err := snaps.Create(raft.SnapshotVersionMax, 5, term, raft.Configuration{}, 1, nil); err != nil {
			t.Fatal(err)
		}
		if err := g.alignLog(snaps); err != nil {
			t.Fatal(err)
		}
		if last, err := g.Log.LastIndex(); err != nil || last != wantLast {
			t.Errorf("snapshot of term %d: the log ends at %d (%v), want %d", term, last, err, wantLast)
		}
		if err := g.alignLog(raft.NewInmemSnapshotStore()); errors.Is(err, base.ErrDamaged) != (wantLast == 0) {
			t.Errorf("snapshot of term %d, then lost: %v", term, err)
		}
	}
}

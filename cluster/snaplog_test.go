package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// GrowLogTail has an isolated leader append entries that it cannot commit.
func (n *Node) GrowLogTail(id base.GroupID, entries uint64) error {
	g := n.groupForPoll(id)
	var last raft.Future
	for range entries {
		last = g.raft.Barrier(time.Minute)
	}
	err := g.await(last)
	if tail := g.raft.LastIndex() - g.raft.CommitIndex(); tail < entries {
		return errors.Join(fmt.Errorf("the tail has %d entries", tail), err)
	}
	return nil
}

func TestLogThatContradictsTheSnapshotIsDroppedAtStart(t *testing.T) {
	for term, wantLast := range map[uint64]uint64{1: 10, 2: 0} {
		g, snaps := heldBy(t, 0, 1, 10)
		if _, err := snaps.Create(raft.SnapshotVersionMax, 5, term, raft.Configuration{}, 1, nil); err != nil {
			t.Fatal(err)
		}
		if err := g.alignLog(snaps); err != nil {
			t.Fatal(err)
		}
		if last, err := g.log.LastIndex(); err != nil || last != wantLast {
			t.Errorf("snapshot of term %d: the log ends at %d (%v), want %d", term, last, err, wantLast)
		}
		if err := g.alignLog(raft.NewInmemSnapshotStore()); errors.Is(err, base.ErrDamaged) != (wantLast == 0) {
			t.Errorf("snapshot of term %d, then lost: %v", term, err)
		}
	}
}

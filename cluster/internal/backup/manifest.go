package backup

import (
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// Holds says whether a snapshot's store has what its manifest promises: one that
// has less would lose what the log in front of it no longer has.
func Holds(store engine.Store, m *snapshot.Manifest) error {
	index, err := raftfsm.AppliedIn(store)
	if err == nil && index != m.Index {
		err = fmt.Errorf("the files hold index %d, the manifest says %d: %w", index, m.Index, base.ErrCorrupt)
	}
	return err
}

// ManifestOf describes a store at a header, without its files.
func ManifestOf(h *raftfsm.Header, engineName string) *snapshot.Manifest {
	return &snapshot.Manifest{
		Group: h.Group, Birth: h.Birth, Incarnation: h.Incarnation, Epoch: h.Epoch, Range: h.Range, M: h.M,
		Engine: engineName, Index: h.AppliedIndex, Term: h.AppliedTerm, Sequence: h.Sequence, ClockMs: h.ClockMs,
	}
}

package backup

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// seedFailures are the replicas that could not be made of the checkpoint. An entry
// for the system group means that the checkpoint's metadata could not be read.
type seedFailures struct {
	sync.Mutex
	failed map[base.GroupID]failedSeed
}

// stuckAfter is how many attempts in a row have to find something missing or damaged
// before an operator is told: a body may be damaged on its way.
const stuckAfter = 3

type failedSeed struct {
	at time.Time
	notSeeded
	// fault is what is wrong with the checkpoint, empty for what may be better by
	// itself; row is in how many attempts in a row something was.
	fault snapshot.Fault
	row   int
}

// faultOf says what is wrong with a checkpoint that cannot be read for this error.
func faultOf(err error) snapshot.Fault {
	switch {
	case errors.Is(err, base.ErrNotFound):
		return snapshot.FaultMissing
	case errors.Is(err, base.ErrCorrupt):
		return snapshot.FaultDamaged
	case errors.Is(err, base.ErrIdentity), errors.Is(err, base.ErrFormatVersion):
		return snapshot.FaultForeign
	}
	return ""
}

// note keeps why a shard is not made of the checkpoint yet; nil that it is.
func (p *seedFailures) note(g base.GroupID, err error, text string) *notSeeded {
	p.Lock()
	defer p.Unlock()
	if err == nil {
		delete(p.failed, g)
		return nil
	}
	if p.failed == nil {
		p.failed = map[base.GroupID]failedSeed{}
	}
	f := failedSeed{at: time.Now(), notSeeded: notSeeded{text}, fault: faultOf(err)}
	if f.fault != "" {
		f.row = p.failed[g].row + 1
	}
	p.failed[g] = f
	return &f.notSeeded
}

// NoteMetadataFailure records why the checkpoint to restore cannot be read; nil clears it.
func (n *Manager) NoteMetadataFailure(err error) {
	_ = n.restores.note(base.SystemGroup, err, fmt.Sprint(err))
}

// Stuck calls fn for each failure of a restore that an operator has to fix.
func (n *Manager) Stuck(fn func(g base.GroupID, fault snapshot.Fault, detail string, at time.Time)) {
	n.restores.Lock()
	defer n.restores.Unlock()
	for g, f := range n.restores.failed {
		if f.row >= stuckAfter {
			fn(g, f.fault, f.text, f.at)
		}
	}
}

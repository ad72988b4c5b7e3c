package system

import (
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// systemFSM feeds the system group's committed entries to the replicated map.
// The map is memory: system.restore builds it at start, before raft does anything.
type systemFSM struct {
	store *broadcast.Store
	// fatal is called when the map cannot follow its log (base.ErrFormatVersion:
	// a newer build wrote an entry); the replica must stop.
	fatal func(error)
	// changed is called after each command that changed the map; may be nil.
	changed func()
	// restored is called after a snapshot has replaced the map; may be nil.
	restored func()
	// stopped is why nothing more is applied; owned by raft's apply goroutine.
	stopped error
}

// systemResult is what an entry's future responds.
type systemResult struct {
	result broadcast.Result
	err    error
}

// Apply implements raft.FSM.
func (f *systemFSM) Apply(l *raft.Log) any {
	failpoint.Hit("cluster.metadata.before-apply")
	if f.stopped == nil {
		f.stopped = unreadable(l)
	}
	if f.stopped != nil {
		f.fatal(f.stopped)
		return systemResult{err: f.stopped}
	}
	r, err := f.store.Apply(l.Index, l.Data)
	failpoint.Hit("cluster.metadata.applied")
	if r.Changed && f.changed != nil {
		f.changed()
	}
	return systemResult{result: r, err: err}
}

// Snapshot implements raft.FSM in O(1).
func (f *systemFSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.stopped != nil {
		return nil, f.stopped // it would stand for entries that were not applied
	}
	return &systemSnapshot{snap: f.store.Snapshot()}, nil
}

// Restore implements raft.FSM: all or nothing.
func (f *systemFSM) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }() // it was only read
	err := f.store.Restore(r)
	if err == nil && f.restored != nil {
		f.restored()
	}
	return err
}

type systemSnapshot struct{ snap *broadcast.Snapshot }

// Persist implements raft.FSMSnapshot.
func (s *systemSnapshot) Persist(sink raft.SnapshotSink) error {
	failpoint.Hit("cluster.system-snapshot.begin")
	if err := s.snap.Write(sink); err != nil {
		cerr := sink.Cancel()
		return fmt.Errorf("writing the system snapshot: %w (cancel: %s)", err, fmt.Sprint(cerr))
	}
	failpoint.Hit("cluster.system-snapshot.written")
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *systemSnapshot) Release() {}

// unreadable refuses a committed command that this build cannot decode. A newer
// build applies it, so skipping it would make the copies differ (CL9).
func unreadable(l *raft.Log) error {
	if _, err := broadcast.DecodeCommand(l.Data); err != nil {
		return fmt.Errorf("entry %d of the system group is of a newer version (%s); upgrade this node: %w", l.Index, err.Error(), base.ErrFormatVersion)
	}
	return nil
}

package system

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// ReadStopped returns the metadata at the end of a stopped replica's log, committed or
// not, and the position of that end. It writes to dir, which must be a copy.
func ReadStopped(dir string, log raft.LogStore) (_ *meta.View, term, index uint64, _ error) {
	files, err := raft.NewFileSnapshotStore(dir, retainSystemSnapshots, io.Discard)
	if err != nil {
		return nil, 0, 0, err
	}
	snaps := &systemSnapshots{FileSnapshotStore: files, dir: filepath.Join(dir, "snapshots"),
		logger: hclog.NewNullLogger()}
	s := &System{Store: broadcast.New(broadcast.Options{})}
	defer s.Store.Close()
	metas, err := snaps.List()
	if err == nil && len(metas) > 0 {
		term, index, err = metas[0].Term, metas[0].Index, s.restoreSnapshot(snaps, metas[0].ID)
	}
	if err != nil {
		return nil, 0, 0, err
	}
	last, err := log.LastIndex()
	for ; err == nil && index < last; index++ {
		var e raft.Log
		if err := log.GetLog(index+1, &e); err != nil {
			return nil, 0, 0, fmt.Errorf("reading entry %d of the system group: %w: %w", index+1, err, base.ErrDamaged)
		}
		if e.Term < term {
			break // a snapshot has overtaken this log
		}
		if term = e.Term; e.Type == raft.LogCommand {
			// What the map refuses, it refuses on every node.
			if _, refused := s.Store.Apply(e.Index, e.Data); refused != nil {
				err = unreadable(&e)
			}
		}
	}
	if err != nil {
		return nil, 0, 0, err
	}
	v, err := meta.NewMirror(s.Store).View()
	return v, term, index, err
}

// SaveTo writes the metadata as they are now into another data directory, as a snapshot that
// ReadStopped reads without a log.
func (s *System) SaveTo(dataDir string) error {
	snaps, err := openSystemSnapshots(dataDir, filepath.Join(dataDir, "system", "1"), s.RaftLogger())
	if err != nil {
		return err
	}
	snap := s.Store.Snapshot()
	sink, err := snaps.Create(raft.SnapshotVersionMax, snap.AppliedIndex(), s.Raft.CurrentTerm(),
		raft.Configuration{}, 0, nil)
	if err != nil {
		return err
	}
	return (&systemSnapshot{snap: snap}).Persist(sink)
}

package system

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
)

// How a system group continues without its majority (docs/recovery.md).

// revisionGap is above the number of changes that a lost history can have had.
const revisionGap = 1 << 32

// Preview returns the metadata as it will be if all of this replica's log is committed, and
// the end of that log. It changes nothing.
func (s *System) Preview() (*meta.View, raftgroup.Position, error) {
	end := s.Last()
	var image bytes.Buffer
	private := broadcast.New(broadcast.Options{HistoryEvents: 1})
	if err := s.Store.Snapshot().Write(&image); err != nil {
		return nil, end, err
	}
	if err := private.Restore(&image); err != nil {
		return nil, end, err
	}
	for e, err := range s.Entries(private.Snapshot().AppliedIndex(), end.Index) {
		if err == nil && e.Type == raft.LogCommand {
			if err = unreadable(e); err == nil {
				_, _ = private.Apply(e.Index, e.Data) // a refusal changes nothing, as on every replica
			}
		}
		if err != nil {
			return nil, end, fmt.Errorf("reading the system group's log: %w", err)
		}
	}
	v, err := meta.NewView(private.Snapshot())
	return v, end, err
}

// Force appends a transaction that was built from a Preview, and makes this replica the only
// voter. The other survivors follow as learners.
func (s *System) Force(v *meta.View, end raftgroup.Position, term uint64, txn broadcast.Txn, others []base.ReplicaID) error {
	txn.Stamp = v.Clock()
	cmd, err := broadcast.EncodeTxn(txn)
	if err != nil {
		return err
	}
	return s.TakeOver(end, term, [][]byte{broadcast.EncodeSkip(v.Revision() + revisionGap), cmd}, others)
}

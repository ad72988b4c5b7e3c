package replica

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/keelstate/keelstate/internal/base"
)

// ofThisDisk reports whether another replica may be able to read what this one could not.
func ofThisDisk(err error) bool {
	return errors.Is(err, base.ErrBadFile) || errors.Is(err, base.ErrDiskFailed)
}

// badSector reports whether the disk has refused a read. A failed log reports the error of its write to readers too,
// and ends the node by itself.
func (r *Replica) badSector(err error) bool {
	return errors.Is(err, syscall.EIO) && r.node.opts.Log.Err() == nil
}

// readFailed returns what a client is told of a failed read. If only this replica's disk is at fault and there are
// other replicas, that is a reason which the clients of all releases retry.
func (r *Replica) readFailed(err error) error {
	if !ofThisDisk(r.Suspect(err)) {
		return err
	}
	if rec, unknown := r.node.shardRecord(r.ID); unknown == nil && len(rec.Replicas) == 1 {
		return err
	}
	return &base.Error{Cause: base.ErrNotReady, Ordinal: -1,
		Hint: fmt.Sprintf("node %s cannot read its copy; try again, and check its disk: %v", r.node.opts.NodeID, err)}
}

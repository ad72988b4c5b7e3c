package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// CheckpointInfo is a checkpoint as the metadata show it.
type CheckpointInfo struct {
	meta.Checkpoint
	// URI is where it lies, once it has completed.
	URI string
	// Shards and Positions are empty in lists.
	Shards    []*meta.CheckpointShard
	Positions []*meta.Position
}

// Ended says that nothing of the checkpoint is to come.
func (c *CheckpointInfo) Ended() bool { return !c.Running() }

// CheckpointList is what the cluster keeps.
type CheckpointList struct {
	Checkpoints []CheckpointInfo
	// PendingDeletions are objects that are being deleted.
	PendingDeletions int
	// Objects and ObjectBytes are those that checkpoints use.
	Objects     int
	ObjectBytes int64
}

// CheckpointVerification is what a look at all objects of a checkpoint found.
type CheckpointVerification = snapshot.Verification

// objects returns the object store, or why there is none.
func (n *Node) objects() (*system.System, error) {
	s, err := n.founded()
	if err == nil && n.opts.Objects == nil {
		err = backup.ErrNoObjectStore()
	}
	return s, err
}

func (n *Node) checkpointInfo(v *meta.View, c *meta.Checkpoint, shards bool) CheckpointInfo {
	info := CheckpointInfo{Checkpoint: *c}
	if c.Phase == meta.CheckpointCompleted && n.opts.ObjectsURI != "" {
		key := backup.CheckpointKey(v, c)
		info.URI = strings.TrimSuffix(n.opts.ObjectsURI, "/") + "/" + key[:strings.LastIndexByte(key, '/')]
	}
	if shards {
		info.Shards, info.Positions = v.CheckpointShards(c.Number), v.Positions(c.Number)
	}
	return info
}

// WithRequestToken makes CreateCheckpoint, CreateSavepoint and Rollback follow what an earlier call with the same
// token has started, on any node. Below cluster version 5 it has no effect.
func WithRequestToken(ctx context.Context, token string) context.Context {
	return backup.WithToken(ctx, token)
}

// CreateCheckpoint starts a checkpoint, once none runs, and calls fn at once and
// whenever it has changed, the last time when it has ended. It holds every write
// that was acknowledged before the call. It goes on if ctx ends or fn fails.
func (n *Node) CreateCheckpoint(ctx context.Context, fn func(*CheckpointInfo) error) error {
	return n.createCheckpoint(ctx, false, fn)
}

// CreateSavepoint is CreateCheckpoint for a checkpoint that is the user's: it has
// all its objects in a folder of its own and is kept until DeleteSavepoint.
func (n *Node) CreateSavepoint(ctx context.Context, fn func(*CheckpointInfo) error) error {
	return n.createCheckpoint(ctx, true, fn)
}

func (n *Node) createCheckpoint(ctx context.Context, savepoint bool, fn func(*CheckpointInfo) error) error {
	s, err := n.objects()
	if err != nil {
		return err
	}
	number, err := n.backup.StartCheckpoint(ctx, s, savepoint)
	if err != nil {
		return err
	}
	var last base.Revision
	for {
		changed := n.changes.wait()
		v, err := n.metaView()
		if err != nil {
			return err
		}
		c := v.Checkpoint(number)
		if c == nil {
			return fmt.Errorf("checkpoint %d: %w", number, base.ErrNotFound)
		}
		info := n.checkpointInfo(v, c, true)
		if newest := info.revision(); newest != last {
			last = newest
			if err := fn(&info); err != nil {
				return err
			}
		}
		if info.Ended() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("following checkpoint %d, which goes on: %w: %w", number, base.ErrDeadline, ctx.Err())
		case <-n.ctx.Done():
			return base.ErrShuttingDown
		}
	}
}

// revision is that of the newest change.
func (c *CheckpointInfo) revision() base.Revision {
	newest := c.Revision
	for _, s := range c.Shards {
		newest = max(newest, s.Revision)
	}
	return newest
}

// Checkpoints lists the checkpoints that are kept.
func (n *Node) Checkpoints(ctx context.Context) (*CheckpointList, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	v, err := s.Sync(ctx)
	if err != nil {
		return nil, err
	}
	list := &CheckpointList{Objects: v.ObjectCount()}
	for _, c := range v.Checkpoints() {
		list.Checkpoints = append(list.Checkpoints, n.checkpointInfo(v, c, false))
	}
	for _, p := range v.Plans() {
		list.PendingDeletions += len(p.Keys)
	}
	v.ScanObjects(func(o *meta.Object) bool {
		list.ObjectBytes += o.Size
		return true
	})
	return list, nil
}

// Checkpoint shows one; base.ErrNotFound if it is not kept.
func (n *Node) Checkpoint(ctx context.Context, number uint64) (*CheckpointInfo, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	v, err := s.Sync(ctx)
	if err != nil {
		return nil, err
	}
	c := v.Checkpoint(number)
	if c == nil {
		return nil, noCheckpoint(number)
	}
	info := n.checkpointInfo(v, c, true)
	return &info, nil
}

func noCheckpoint(number uint64) error {
	return &base.Error{Cause: base.ErrNotFound, Field: "number", Ordinal: -1,
		Hint: fmt.Sprintf("no checkpoint %d is kept; see keelctl checkpoint list", number)}
}

// VerifyCheckpoint looks at every object of a completed checkpoint; quick trusts
// the bytes of those that have the right size. What is wrong is in the
// verification, not in the error.
func (n *Node) VerifyCheckpoint(ctx context.Context, number uint64, quick bool, progress func(done, total int)) (*CheckpointVerification, error) {
	s, err := n.objects()
	if err != nil {
		return nil, err
	}
	v, err := s.Sync(ctx)
	if err != nil {
		return nil, err
	}
	c := v.Checkpoint(number)
	switch {
	case c == nil:
		return nil, noCheckpoint(number)
	case c.Phase != meta.CheckpointCompleted:
		return nil, &base.Error{Cause: base.ErrConflict, Field: "number", Ordinal: -1,
			Hint: fmt.Sprintf("checkpoint %d is %s; only completed ones can be verified", number, c.Phase)}
	}
	found, err := snapshot.VerifyCheckpoint(ctx, n.opts.Objects, backup.CheckpointKey(v, c),
		snapshot.VerifyOptions{Full: !quick, Progress: progress})
	if found != nil && len(found.Bad) > 0 && errors.Is(err, base.ErrCorrupt) {
		return found, nil
	}
	return found, err
}

// CancelCheckpoint ends a running checkpoint or savepoint as failed, and returns it. One
// that has failed already stays as it is; a completed one is base.ErrConflict.
func (n *Node) CancelCheckpoint(ctx context.Context, number uint64) (*CheckpointInfo, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	var info CheckpointInfo
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		switch c := v.Checkpoint(number); {
		case c == nil:
			return broadcast.Txn{}, noCheckpoint(number)
		case !c.Running() && c.Phase != meta.CheckpointFailed:
			return broadcast.Txn{}, &base.Error{Cause: base.ErrConflict, Field: "number", Ordinal: -1,
				Hint: fmt.Sprintf("checkpoint %d is %s and no longer runs; see keelctl checkpoint delete", number, c.Phase)}
		default:
			info = n.checkpointInfo(v, c, false)
		}
		return meta.FailCheckpointTxn(v, n.wallMs(), number, meta.CancelReason)
	})
	if err != nil {
		return nil, err
	}
	if info.Running() {
		info.Phase, info.Error, info.EndedMs = meta.CheckpointFailed, meta.CancelReason, max(n.wallMs(), info.UpdatedMs)
	}
	return &info, nil
}

// DeleteCheckpoint no longer retains a checkpoint. Its objects go when the
// coordinator comes to it. A savepoint is refused.
func (n *Node) DeleteCheckpoint(ctx context.Context, number uint64) error {
	return n.deleteCheckpoint(ctx, number, meta.DeleteCheckpointTxn)
}

// DeleteSavepoint is DeleteCheckpoint for a savepoint, and for nothing else. It does
// not matter whether its objects are there.
func (n *Node) DeleteSavepoint(ctx context.Context, number uint64) error {
	return n.deleteCheckpoint(ctx, number, meta.DeleteSavepointTxn)
}

func (n *Node) deleteCheckpoint(ctx context.Context, number uint64, txn func(v *meta.View, nowMs, number uint64) (broadcast.Txn, error)) error {
	s, err := n.founded()
	if err != nil {
		return err
	}
	gone := func(v *meta.View) bool { return v.Checkpoint(number) == nil }
	_, err = s.UpdateOnce(ctx, func(v *meta.View) (system.Change, error) {
		deletion, err := txn(v, n.wallMs(), number)
		return system.Change{Txn: deletion, ID: number, Applied: gone}, err
	})
	if err != nil {
		return fmt.Errorf("deleting checkpoint %d: %w", number, err)
	}
	return nil
}

package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// decideWithCheckpoint plans with the newest checkpoint whose objects are all there. The one with which
// the cluster was founded comes last.
func (a *attempt) decideWithCheckpoint(ctx context.Context) (*decision, error) {
	for _, c := range usableCheckpoints(a.view) {
		a.checkpoint = checkpointCopies(a.view, c)
		d := decide(a.facts)
		if !slices.ContainsFunc(d.Steps, func(s Step) bool { return s.From == FromCheckpoint }) {
			return d, nil
		}
		if a.opts.Objects == nil {
			return nil, backup.ErrNoObjectStore()
		}
		_, err := snapshot.VerifyCheckpoint(ctx, a.opts.Objects, backup.CheckpointKey(a.view, c),
			snapshot.VerifyOptions{})
		if err == nil {
			return d, nil
		}
		if err := a.passOver(fmt.Sprintf("checkpoint %d", c.Number), err); err != nil {
			return nil, err
		}
	}
	a.checkpoint = nil
	if d := decide(a.facts); len(d.withoutSource()) == 0 || a.view.RestoredFrom() == nil {
		return d, nil
	}
	err := a.findRestored(ctx, a.view.RestoredFrom())
	return decide(a.facts), err
}

// findRestored takes the checkpoint with which the cluster was founded, if it is whole.
func (a *attempt) findRestored(ctx context.Context, from *meta.FoundingRestore) error {
	if a.view.Version() < meta.Version5 {
		a.notes = append(a.notes, fmt.Sprintf("the cluster was restored from %s, which a recovery can use from "+
			"cluster version 5 on; finalize the upgrade, or restore it into a new cluster", from.Key))
		return nil
	}
	if a.opts.Objects == nil {
		return backup.ErrNoObjectStore()
	}
	c, _, err := snapshot.ReadCheckpoint(ctx, a.opts.Objects, from.Key, from.SHA256)
	if err == nil {
		_, err = snapshot.VerifyCheckpoint(ctx, a.opts.Objects, from.Key, snapshot.VerifyOptions{})
	}
	if err != nil {
		return a.passOver("the restored checkpoint "+from.Key, err)
	}
	for _, s := range c.Shards { // without an age, they are older than any copy of this cluster
		a.checkpoint = append(a.checkpoint,
			Copy{Source: meta.ShardSource{Checkpoint: c.Number, Restored: true}, Range: s.Range,
				LastWriteMs: s.ClockMs})
	}
	a.notes = append(a.notes, fmt.Sprintf("the plan uses %s, from which the cluster was restored", from.Key))
	return nil
}

// passOver notes a damaged checkpoint, and refuses one that may be readable later.
func (a *attempt) passOver(name string, err error) error {
	if !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrNotFound) {
		return refuse(base.ErrPrecondition, "checkpoint",
			"the plan needs %s, which cannot be read (%s); restore access to the object store", name, err.Error())
	}
	a.notes = append(a.notes, fmt.Sprintf("%s is damaged and not used: %v", name, err))
	return nil
}

func checkpointCopies(v *meta.View, c *meta.Checkpoint) (copies []Copy) {
	rollback := lastRollback(v)
	for _, s := range v.CheckpointShards(c.Number) {
		age := Age{Incarnation: c.Incarnation, Epoch: s.Epoch,
			Last: raftgroup.Position{Term: s.Report.Term, Index: s.Report.Index}}
		if rollback != nil && c.Incarnation < rollback.Incarnation {
			age = Age{Incarnation: rollback.Incarnation} // it is newer than a replica that missed the rollback
		}
		copies = append(copies, Copy{Source: meta.ShardSource{Checkpoint: c.Number}, Group: s.Group,
			Range: rangeOf(s.Lo, s.Hi), Age: age, LastWriteMs: s.Report.ClockMs})
	}
	return copies
}

// lastRollback returns the newest rollback that has replaced the state, or nil.
func lastRollback(v *meta.View) *meta.Rollback {
	for _, op := range slices.Backward(v.Operations()) {
		if r := v.Rollback(op.ID); r != nil && (r.Phase == meta.PhaseDone || r.Opening()) {
			return r
		}
	}
	return nil
}

// usableCheckpoints lists, newest first, those whose writes no rollback has undone.
func usableCheckpoints(v *meta.View) (list []*meta.Checkpoint) {
	rollback := lastRollback(v)
	for _, c := range slices.Backward(v.Checkpoints()) {
		if c.Phase == meta.CheckpointCompleted &&
			(rollback == nil || c.Incarnation >= rollback.Incarnation || c.Number == rollback.Checkpoint) {
			list = append(list, c)
		}
	}
	return list
}

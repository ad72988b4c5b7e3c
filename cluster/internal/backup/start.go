package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// StartCheckpoint announces a checkpoint; one that runs is waited for, because it
// may lack what was acknowledged since.
func (n *Manager) StartCheckpoint(ctx context.Context, s *system.System, savepoint bool) (number uint64, err error) {
	token, err := tokenOf(ctx)
	if err != nil {
		return 0, err
	}
	for {
		changed, running := n.host.Changed(), false
		number, err := s.UpdateOnce(ctx, func(v *meta.View) (system.Change, error) {
			running = v.RunningCheckpoint() != nil || v.ChangingRanges() != nil
			return n.checkpointStart(v, savepoint, token)
		})
		if err == nil {
			return number, nil
		}
		v, verr := n.metaView()
		if verr == nil && v.RunningRollback() != nil {
			return 0, fmt.Errorf("starting a checkpoint: %w", err)
		}
		if !errors.Is(err, base.ErrConflict) || verr != nil || v.RunningCheckpoint() == nil && v.ChangingRanges() == nil {
			if errors.Is(err, base.ErrConflict) && running && verr == nil {
				continue // the one that ran has ended meanwhile
			}
			return 0, fmt.Errorf("starting a checkpoint: %w", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if op := v.ChangingRanges(); op != nil {
				return 0, fmt.Errorf("waiting for the end of operation %d (%s): %w: %w", op.ID, op.Kind, base.ErrNotReady, ctx.Err())
			}
			return 0, fmt.Errorf("waiting for the end of checkpoint %d: %w: %w", v.RunningCheckpoint().Number, base.ErrNotReady, ctx.Err())
		case <-n.ctx.Done():
			return 0, base.ErrShuttingDown
		}
	}
}

// checkpointStart builds the start of a checkpoint. A record without a token is known by its
// number, kind and millisecond. One that another caller started with all of these holds the same writes.
func (n *Manager) checkpointStart(v *meta.View, savepoint bool, token string) (system.Change, error) {
	if number := startedCheckpoint(v, token, savepoint); number != 0 {
		return system.Change{ID: number}, nil
	}
	if v.Cluster() == nil || len(v.Shards()) == 0 {
		return system.Change{}, base.ErrNotReady
	}
	spec := n.checkpointSpec(v, false)
	spec.Savepoint, spec.Token = savepoint, token
	txn, want, err := meta.StartCheckpointTxn(v, n.host.WallMs(), spec)
	if err != nil {
		return system.Change{}, err
	}
	return system.Change{Txn: txn, ID: want.Number, Applied: func(v *meta.View) bool {
		c := v.Checkpoint(want.Number)
		return c != nil && c.CreatedMs == want.CreatedMs && c.Savepoint == savepoint && !c.Automatic &&
			c.Token == want.Token
	}}, nil
}

// StartRollback starts a rollback, or finds the one that the request is one with.
func (n *Manager) StartRollback(ctx context.Context, s *system.System, start meta.RollbackStart) (id uint64, err error) {
	if start.Token, err = tokenOf(ctx); err != nil {
		return 0, err
	}
	for {
		changed := n.host.Changed()
		opening := uint64(0)
		id, err := s.UpdateOnce(ctx, func(v *meta.View) (system.Change, error) {
			opening = 0
			if id := startedRollback(v, start); id != 0 {
				return system.Change{ID: id}, nil
			}
			if r := v.RunningRollback(); r != nil && r.Checkpoint == start.Checkpoint {
				if !r.Opening() {
					return system.Change{ID: r.ID}, nil
				}
				opening = r.ID
			}
			txn, op, err := meta.StartRollbackTxn(v, n.host.WallMs(), start)
			if err != nil {
				return system.Change{}, err
			}
			return system.Change{Txn: txn, ID: op.ID, Applied: func(v *meta.View) bool {
				r := v.Rollback(op.ID)
				return r != nil && r.Checkpoint == start.Checkpoint
			}}, nil
		})
		if err == nil || opening == 0 || !errors.Is(err, base.ErrConflict) {
			return id, err
		}
		v, err := n.metaView()
		if err != nil {
			return 0, err
		}
		if r := v.Rollback(opening); r == nil || r.Finished() {
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, fmt.Errorf("waiting for the end of rollback %d: %w: %w", opening, base.ErrDeadline, ctx.Err())
		case <-n.ctx.Done():
			return 0, base.ErrShuttingDown
		}
	}
}

package driver

import (
	"context"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// firstRescalePause follows a step that has to wait. It doubles up to half a CheckInterval.
const firstRescalePause = 10 * time.Millisecond

// systemLeader returns the system group and its metadata if this node leads it, else nil.
func (d *Driver) systemLeader() (*system.System, *meta.View) {
	s := d.node.System()
	if s == nil || d.ctx.Err() != nil {
		return nil, nil
	}
	v, err := s.View()
	if _, notLeader := s.Leading(); notLeader != nil || err != nil || v.Version() < meta.VersionRescale {
		return nil, nil
	}
	return s, v
}

// Run gives each running operation a goroutine while this node leads the system group.
func (d *Driver) Run() {
	var driven sync.Map
	for {
		changed := d.node.Changed()
		if s, v := d.systemLeader(); s != nil {
			for _, op := range v.RunningRescales() {
				if _, running := driven.LoadOrStore(op.ID, true); !running {
					d.node.Spawn(func() {
						defer driven.Delete(op.ID)
						d.driveRescale(op.ID)
					})
				}
			}
		}
		select {
		case <-d.ctx.Done():
			return
		case <-changed:
		case <-time.After(d.opts.CheckInterval):
		}
	}
}

func (d *Driver) driveRescale(id uint64) {
	pause, phase, thaws := firstRescalePause, "", uint(0)
	slowdown := &rescale.Slowdown{Interval: rescale.Timeout(d.opts.ElectionTimeout) / 2}
	for s, v := d.systemLeader(); s != nil; s, v = d.systemLeader() {
		op := v.Rescale(id)
		if op == nil {
			return
		}
		if op.Phase != phase {
			if phase = op.Phase; phase == meta.PhaseThaw {
				thaws++
			}
			d.opts.Logger.Info("an operation has reached a phase", "operation", id, "kind", op.Kind, "phase", phase, "detail", op.Error)
		}
		s.SpreadCommit()
		if op.Finished() {
			return
		}
		waiting, err := d.stepRescale(s, v, op, thaws, slowdown)
		if err != nil && d.ctx.Err() == nil {
			d.opts.Logger.Warn("a step of an operation failed; it is tried again", "operation", id, "phase", phase, "error", err)
		}
		if !waiting && err == nil {
			pause = firstRescalePause
			continue
		}
		select {
		case <-d.ctx.Done():
		case <-time.After(pause):
		}
		pause = min(2*pause, d.opts.CheckInterval/2)
	}
}

func (d *Driver) stepRescale(
	s *system.System, v *meta.View, op *meta.Rescale, thaws uint, slowdown *rescale.Slowdown,
) (waiting bool, err error) {
	failpoint.Hit("cluster.rescale.before-step")
	requests := rescale.Requests(v, op)
	for i := range requests {
		requests[i].Thaws, requests[i].Halvings = thaws, slowdown.Halvings()
	}
	replies := d.askAll(v, requests)
	slowdown.Consider(op.Phase, replies, time.Now())
	failpoint.Hit("cluster.rescale.before-decide")
	ctx, cancel := context.WithTimeout(d.ctx, system.ProposeTimeout)
	defer cancel()
	_, err = s.Update(ctx, func(v *meta.View) (txn broadcast.Txn, err error) {
		txn, waiting, err = rescale.Decide(v, d.node.WallMs(), op, replies)
		return txn, err
	})
	return waiting, err
}

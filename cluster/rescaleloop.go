package cluster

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
func (n *Node) systemLeader() (*system.System, *meta.View) {
	s := n.system.Load()
	if s == nil || n.ctx.Err() != nil {
		return nil, nil
	}
	v, err := s.View()
	if _, notLeader := s.Leading(); notLeader != nil || err != nil || v.Version() < meta.VersionRescale {
		return nil, nil
	}
	return s, v
}

// rescaleLoop gives each running operation a goroutine while this node leads the system group.
func (n *Node) rescaleLoop() {
	var driven sync.Map
	for {
		changed := n.changes.wait()
		if s, v := n.systemLeader(); s != nil {
			for _, op := range v.RunningRescales() {
				if _, running := driven.LoadOrStore(op.ID, true); !running {
					n.spawn(func() {
						defer driven.Delete(op.ID)
						n.driveRescale(op.ID)
					})
				}
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-changed:
		case <-time.After(n.opts.CheckInterval):
		}
	}
}

func (n *Node) driveRescale(id uint64) {
	pause, phase, thaws := firstRescalePause, "", uint(0)
	for s, v := n.systemLeader(); s != nil; s, v = n.systemLeader() {
		op := v.Rescale(id)
		if op == nil {
			return
		}
		if op.Phase != phase {
			if phase = op.Phase; phase == meta.PhaseThaw {
				thaws++
			}
			n.logger.Info("an operation has reached a phase", "operation", id, "kind", op.Kind, "phase", phase, "detail", op.Error)
		}
		s.SpreadCommit()
		if op.Finished() {
			return
		}
		waiting, err := n.stepRescale(s, v, op, thaws)
		if err != nil && n.ctx.Err() == nil {
			n.logger.Warn("a step of an operation failed; it is tried again", "operation", id, "phase", phase, "error", err)
		}
		if !waiting && err == nil {
			pause = firstRescalePause
			continue
		}
		select {
		case <-n.ctx.Done():
		case <-time.After(pause):
		}
		pause = min(2*pause, n.opts.CheckInterval/2)
	}
}

func (n *Node) stepRescale(s *system.System, v *meta.View, op *meta.Rescale, thaws uint) (waiting bool, err error) {
	failpoint.Hit("cluster.rescale.before-step")
	requests := rescale.Requests(v, op)
	for i := range requests {
		requests[i].Thaws = thaws
	}
	replies := n.askAll(v, requests)
	failpoint.Hit("cluster.rescale.before-decide")
	ctx, cancel := context.WithTimeout(n.ctx, system.ProposeTimeout)
	defer cancel()
	_, err = s.Update(ctx, func(v *meta.View) (txn broadcast.Txn, err error) {
		txn, waiting, err = rescale.Decide(v, n.wallMs(), op, replies)
		return txn, err
	})
	return waiting, err
}

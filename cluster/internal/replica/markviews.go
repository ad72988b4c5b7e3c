package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
)

// A hash mark has a view until its hashes are computed, and compactions keep what a view reads.
// Nobody asks for the hashes of a mark that was replayed, or whose caller has given up. But the
// question may also be late, because the leader hashes first. So a mark is hashed, not dropped.

// markViewKept bounds how long the view of a mark waits for that question.
const markViewKept = 30 * time.Second

type markViews struct {
	since   raftgroup.Moment // the first check that found a mark after the last closing
	closing atomic.Bool
}

// checkMarks closes the views that nobody has asked for. The check loop of every replica calls it.
func (r *Replica) checkMarks() {
	if !r.machine.HasMarks() {
		return
	}
	m, now := &r.markViews, time.Now()
	m.since.SetFirst(now)
	if age, _ := m.since.Age(now); age < markViewKept || !m.closing.CompareAndSwap(false, true) {
		return
	}
	m.since.Clear()
	r.Spawn(func() {
		defer m.closing.Store(false)
		r.closeMarkViews(r.Ctx)
	})
}

func (r *Replica) closeMarkViews(ctx context.Context) {
	if err := r.machine.SettleMarks(ctx); err != nil && ctx.Err() == nil {
		r.Logger.Info("dropping a hash mark that cannot be hashed", "error", r.Suspect(err))
	}
}

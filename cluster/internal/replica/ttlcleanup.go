package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// idleTickMs is how often the leader of an idle shard logs the time, so that
	// compactions on all replicas see values expire.
	idleTickMs = 1000
	// maxIncremental bounds the entries of one state that are examined per check, and
	// maxFound the expired keys that wait for it.
	maxIncremental = 10_000
	maxFound       = 1024
	// viewWait bounds how long a compaction waits for older views to close.
	viewWait = 2 * time.Second
)

// cleanup is a replica's pending work on expired values. Losing it loses nothing.
type cleanup struct {
	removing, reclaiming atomic.Bool // a goroutine of each is running

	mu     sync.Mutex
	states map[engine.FamilyID]*stateCleanup
}

type stateCleanup struct {
	credit  int      // entries to examine; under cleanup.mu
	expired [][]byte // keys that reads have met; under cleanup.mu

	cursor   []byte   // of incremental cleanup; owned by removeExpired
	reclaims schedule // owned by reclaimExpired
}

// with calls f under the lock and returns its argument.
func (c *cleanup) with(id engine.FamilyID, f func(*stateCleanup)) *stateCleanup {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.states == nil {
		c.states = map[engine.FamilyID]*stateCleanup{}
	}
	if c.states[id] == nil {
		c.states[id] = &stateCleanup{reclaims: newSchedule(time.Now())}
	}
	f(c.states[id])
	return c.states[id]
}

func (c *cleanup) accessed(d *state.Declaration) {
	if n := int(d.TTL.Incremental); n > 0 {
		c.with(d.ID, func(s *stateCleanup) { s.credit = min(s.credit+n, maxIncremental) })
	}
}

func (c *cleanup) found(id engine.FamilyID, keys [][]byte) {
	if len(keys) > 0 {
		c.with(id, func(s *stateCleanup) {
			s.expired = append(s.expired, keys[:min(len(keys), maxFound-len(s.expired))]...)
		})
	}
}

// checkExpiry starts the cleanup that is due. The check loop of every replica calls it.
func (r *Replica) checkExpiry() {
	states := r.machine.Header().Expiring()
	if len(states) == 0 {
		return
	}
	if _, err := r.machine.PublishHorizons(); err != nil {
		r.Logger.Warn("updating the compaction filter", "error", err)
	}
	r.cleanBeside(&r.cleanup.reclaiming, states, r.reclaimExpired)
	if _, err := r.Leading(); err == nil {
		r.cleanBeside(&r.cleanup.removing, states, r.removeExpired)
	}
}

func (r *Replica) cleanBeside(running *atomic.Bool, states []*state.Declaration, clean func(*state.Declaration) error) {
	if !running.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer running.Store(false)
		for _, d := range states {
			if r.Ctx.Err() != nil {
				return
			}
			if err := clean(d); err != nil {
				r.Logger.Debug("cleaning up expired values", "state", d.ID, "error", r.Suspect(err))
			}
		}
	})
}

// removeExpired is the leader's part: cleanup on read and incremental cleanup.
func (r *Replica) removeExpired(d *state.Declaration) error {
	if followsClock(d) {
		if err := r.freshenClock(r.Ctx, idleTickMs); err != nil {
			return err
		}
	}
	var keys [][]byte
	var credit int
	s := r.cleanup.with(d.ID, func(s *stateCleanup) { keys, credit, s.expired, s.credit = s.expired, s.credit, nil, 0 })
	if credit > 0 {
		v, err := r.machine.View()
		if err != nil {
			return err
		}
		more, next, err := v.ExpiredKeys(d.ID, s.cursor, credit)
		v.Close()
		if err != nil {
			return err
		}
		keys, s.cursor = append(keys, more...), next
	}
	return r.proposeExpiry(r.Ctx, raftfsm.ExpiryRemove, d, keys)
}

// reclaimExpired is periodic compaction.
func (r *Replica) reclaimExpired(d *state.Declaration) error {
	s := r.cleanup.with(d.ID, func(*stateCleanup) {})
	name := fmt.Sprint(r.node.opts.NodeID, r.ID, d.ID)
	if d.TTL.NoCompactionCleanup || !s.reclaims.due(time.Now(), d.TTL.CompactionPeriodMs(), name) {
		return nil
	}
	defer func() { s.reclaims.done(time.Now()) }()
	if _, err := r.Leading(); err == nil {
		if err := r.settle(r.Ctx, d); err != nil {
			return err
		}
	}
	return r.machine.Reclaim(r.Ctx, d.ID, r.publishHorizons)
}

// settle hides, on all replicas at one index, the expired values that a state still
// returns. Only then may compaction remove them, so none comes back after a failover.
func (r *Replica) settle(ctx context.Context, d *state.Declaration) error {
	if !d.TTL.ReturnExpired || d.TTL.NoCompactionCleanup {
		return nil
	}
	clock, err := r.ttlClock()
	if err != nil {
		return err
	}
	return r.repeatable(ctx, raftfsm.AppendExpiry(nil, clock.NowMs(), raftfsm.Expiry{Action: raftfsm.ExpirySettle, State: d.ID}))
}

// publishHorizons updates the compaction filter after a flush. If a long scan is
// still open after viewWait, the filter keeps its older horizons.
func (r *Replica) publishHorizons() error {
	if len(r.machine.Header().Expiring()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Ctx, viewWait)
	defer cancel()
	retry := time.NewTicker(viewWait / 100)
	defer retry.Stop()
	for {
		if current, err := r.machine.PublishHorizons(); current || err != nil {
			return err
		}
		select {
		case <-retry.C:
		case <-ctx.Done():
			return r.Ctx.Err()
		}
	}
}

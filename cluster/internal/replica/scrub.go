package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// A scrub reads all files of a replica and checks them, so that rot is found
// while the other replicas are whole, and not when the last good copy is needed
// (design, section 9). What is found damaged is rebuilt from the peers under R3,
// as soon as these are a quorum by themselves.

// scrubState is what a replica knows about its scrubs.
type scrubState struct {
	running atomic.Int32
	// at is when the last whole one ended, in ns since 1970; 0: never.
	at atomic.Int64
	// giving: one goroutine waits to give the replica up.
	giving atomic.Bool
	// looking: one goroutine looks whether what a read met is damage.
	looking atomic.Bool
	// refusedAt is when a refused snapshot last had the replica scrubbed; nil: never.
	refusedAt atomic.Pointer[time.Time]
}

// suspectBytesPerSecond bounds the scrub of a replica of which a read has met
// damage: others wait for its disk too, but not for as long as at other scrubs.
const suspectBytesPerSecond = 128 << 20

// Suspect has the replica scrubbed if err, of a read, says that its files are
// damaged, and so rebuilt if they are. What a read says is not believed alone: it
// may be of what was asked for, or of a transfer from the disk. It returns err.
func (r *Replica) Suspect(err error) error {
	// The files of a replica that has left the node are removed under their last users.
	damage := (errors.Is(err, base.ErrCorrupt) || r.badSector(err)) && r.Ctx.Err() == nil
	if !damage || r.scrubs.giving.Load() || !r.scrubs.looking.CompareAndSwap(false, true) {
		return err
	}
	r.Logger.Error("a read met damage; the replica is scrubbed", "error", err)
	r.Spawn(func() {
		defer r.scrubs.looking.Store(false)
		if ofThisDisk(err) {
			r.leaveOffice() // the reader should not wait for the scrub
		}
		if _, serr := r.scrub(r.Ctx, suspectBytesPerSecond); serr != nil && r.Ctx.Err() == nil {
			r.Logger.Warn("scrubbing after a read met damage", "error", serr)
		}
		// Whoever asks again and again for what only looks like damage must not
		// keep the disk busy.
		select {
		case <-time.After(suspectPause):
		case <-r.Ctx.Done():
		}
	})
	return err
}

// suspectPause is the least time between the scrubs of one replica that reads
// have caused.
const suspectPause = 10 * time.Second

// snapshotRefused has this replica, a leader, scrubbed where its snapshot was not
// taken because its files are damaged. The other side may err, about its own disk
// perhaps, and asks again and again: not more than once in a while.
func (r *Replica) snapshotRefused(err error) {
	if !errors.Is(err, base.ErrCorrupt) {
		return
	}
	last, now := r.scrubs.refusedAt.Load(), time.Now()
	if (last == nil || now.Sub(*last) >= refusedPause) && r.scrubs.refusedAt.CompareAndSwap(last, &now) {
		_ = r.Suspect(err)
	}
}

// refusedPause is the least time between the scrubs that refused snapshots cause.
const refusedPause = 10 * time.Minute

// ScrubLoop scrubs the replicas of this node, one at a time, each once per
// Options.ScrubInterval.
func (n *Manager) ScrubLoop(running func() []*Replica) {
	interval := n.opts.ScrubInterval
	if interval < 0 {
		return
	}
	due := scrubTimes{}
	pause := max(min(interval/100, time.Minute), time.Millisecond)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		r := due.next(running(), interval)
		if r == nil {
			continue
		}
		// Not two replicas of a shard at once, as far as one sees: both disks would
		// be slow. The others that are due go first.
		if r.Healthy() != nil || n.peerScrubs(r) {
			due[r] = time.Now().Add(pause)
			continue
		}
		due[r] = time.Now().Add(interval)
		if _, err := r.scrub(n.ctx, n.opts.ScrubBytesPerSecond); err != nil && n.ctx.Err() == nil {
			r.Logger.Warn("scrubbing", "error", err)
		}
	}
}

// scrubTimes say when each replica is to be scrubbed next.
type scrubTimes map[*Replica]time.Time

// next returns the replica that has waited longest past its time, nil if none
// has. A replica that is new gets a first time at random, so that the nodes of a
// cluster that were started together do not scrub together.
func (due scrubTimes) next(running []*Replica, interval time.Duration) *Replica {
	now := time.Now()
	known := make(map[*Replica]bool, len(running))
	var next *Replica
	for _, r := range running {
		known[r] = true
		if _, ok := due[r]; !ok {
			due[r] = now.Add(rand.N(interval) + 1)
		}
		if !due[r].After(now) && (next == nil || due[r].Before(due[next])) {
			next = r
		}
	}
	for r := range due {
		if !known[r] {
			delete(due, r)
		}
	}
	return next
}

// peerScrubs says whether another replica of the shard is being scrubbed, or
// cannot be asked.
func (n *Manager) peerScrubs(r *Replica) bool {
	rec, err := n.shardRecord(r.ID)
	if err != nil {
		return true
	}
	for _, rep := range rec.Replicas {
		if rep.Node == n.opts.NodeID {
			continue
		}
		st, err := n.host.PeerStatus(rep.Node, r.ID)
		if err != nil {
			continue // a peer that is down reads nothing
		}
		if st.Scrubbing {
			return true
		}
	}
	return false
}

// scrub reads and checks all files of the replica, at most rate bytes a second
// (0: no bound), and has it rebuilt if something is damaged. An error means that
// not everything could be read; what was found by then counts all the same.
func (r *Replica) scrub(ctx context.Context, rate int64) (*ScrubResult, error) {
	if err := r.Healthy(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Ctx, cancel)()
	r.scrubs.running.Add(1)
	defer r.scrubs.running.Add(-1)
	p := &pacer{ctx: ctx, rate: rate, start: time.Now(), read: r.node.opts.Metrics.ScrubBytes.WithLabelValues(r.ID.String())}
	out := &ScrubResult{}
	var damage []error
	var failed error
	for _, part := range []struct {
		name   string
		verify func(func(int64) error) error
	}{{"store", r.verifyStore}, {"snapshot", r.snaps.Verify}, {"raftlog", r.Log.Verify}} {
		err := part.verify(p.pace)
		switch {
		case err == nil:
		case r.badSector(err), errors.Is(err, base.ErrCorrupt),
			errors.Is(err, base.ErrFormatVersion): // the version was known when it was opened
			out.Findings = append(out.Findings, ScrubFinding{Part: part.name, Detail: bounded(err.Error())})
			damage = append(damage, err)
			r.Logger.Error("a scrub found damage", "part", part.name, "found", err)
		default:
			failed = errors.Join(failed, fmt.Errorf("reading the %s: %w", part.name, err))
		}
	}
	out.Bytes, out.Took = uint64(p.bytes), time.Since(p.start)
	r.node.opts.Metrics.ScrubFindings.WithLabelValues(r.ID.String()).Add(float64(len(damage)))
	if len(damage) > 0 {
		r.giveUp(errors.Join(damage...))
	}
	if failed != nil {
		out.Error = failed.Error()
		return out, failed
	}
	r.scrubs.at.Store(time.Now().UnixNano())
	return out, nil
}

// maxDetail bounds what is told of one part: an answer must fit into a message.
const maxDetail = 16 << 10

func bounded(text string) string {
	if len(text) <= maxDetail {
		return text
	}
	return strings.ToValidUTF8(text[:maxDetail], "") + " ... and more"
}

// ScrubNow answers keelctl: what could not be read is told in the answer, beside
// what was found.
func (r *Replica) ScrubNow(ctx context.Context) (*ScrubResult, error) {
	out, err := r.scrub(ctx, 0)
	if out != nil {
		return out, nil
	}
	return nil, err
}

// giveUp has the replica replaced as soon as the other voters are a quorum by
// themselves; only then, when the record of the shard says so, does it stop.
// Before that it goes on: a scrub must never take the last replicas that still
// answer from a shard whose others are damaged too, or are just being rebuilt.
func (r *Replica) giveUp(found error) {
	if !r.scrubs.giving.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer r.scrubs.giving.Store(false)
		said := false
		for r.damage.Load() == nil {
			err := r.host.ReplaceDamaged(r.Ctx, r.ID, r.generation)
			if err == nil {
				// The reconciler ends it by the record, like every replaced one;
				// another may be there already.
				r.Logger.Error("a replica that a scrub found damaged is rebuilt from its peers under a new id", "damage", found)
				r.node.opts.Metrics.Damaged.WithLabelValues(r.ID.String()).Inc()
				r.host.Notify()
				return
			}
			if !said {
				r.Logger.Warn("a damaged replica goes on until the others are a quorum", "damage", found, "error", err)
				said = true
			}
			r.leaveOffice()
			select {
			case <-r.Ctx.Done():
				return
			case <-time.After(r.node.opts.CheckInterval/2 + rand.N(r.node.opts.CheckInterval)):
			}
		}
	})
}

// leaveOffice hands the office of a damaged replica to one that has found no damage.
// A replica that is being rebuilt gets its files from the leader: if those are the
// damaged ones it would never be a part of the quorum that this one waits for.
func (r *Replica) leaveOffice() {
	rec, err := r.node.shardRecord(r.ID)
	if _, notLeading := r.Leading(); notLeading != nil || err != nil {
		return
	}
	for _, rep := range rec.Replicas {
		if rep.Role != meta.RoleVoter || rep.Node == r.node.opts.NodeID {
			continue
		}
		st, err := r.host.PeerStatus(rep.Node, r.ID)
		if err != nil || !st.Voter || !st.Ready || st.Damage != "" || st.DamageFound {
			continue
		}
		r.Logger.Info("handing over: there is damage here", "to", string(rep.Node))
		ctx, cancel := context.WithTimeout(r.Ctx, raftgroup.ConfigTimeout)
		err = r.TransferTo(ctx, rep.Node)
		cancel()
		if err == nil {
			return
		}
		r.Logger.Warn("handing over", "error", err)
	}
}

func (r *Replica) verifyStore(pace func(int64) error) error {
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	defer release()
	v, ok := store.(engine.Verifier)
	if !ok {
		return fmt.Errorf("verifying a store of %s in use: %w", store.Stats().Implementation, base.ErrUnsupported)
	}
	return v.VerifyFiles(pace)
}

// pacer bounds what a scrub reads.
type pacer struct {
	ctx   context.Context
	rate  int64 // bytes a second; 0: no bound
	start time.Time
	bytes int64
	read  prometheus.Counter
}

func (p *pacer) pace(n int64) error {
	p.bytes += n
	p.read.Add(float64(n))
	if err := p.ctx.Err(); err != nil || p.rate == 0 {
		return err
	}
	wait := time.Duration(float64(p.bytes)/float64(p.rate)*float64(time.Second)) - time.Since(p.start)
	if wait < 10*time.Millisecond {
		return nil // too short to sleep for; it adds up
	}
	select {
	case <-p.ctx.Done():
		return p.ctx.Err()
	case <-time.After(wait):
		return nil
	}
}

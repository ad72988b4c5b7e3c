package system

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/state/nonkeyed/service"
)

// ProposeTimeout bounds one proposal to the system group, forwarding
// included, where the caller's context does not.
const ProposeTimeout = 10 * time.Second

// System is this node's replica of the system group: the replicated map with
// the cluster's metadata, a full copy on every node.
type System struct {
	raftgroup.Group
	opts   Options
	Store  *broadcast.Store
	mirror *meta.Mirror
	// NonKeyed serves the users' part of the map.
	NonKeyed *service.Service
	// clock gives this leader's stamps; of its last term if it does not lead now.
	clock atomic.Pointer[leaseClock]
	// GraceUntil is when a new leader begins to end sessions; nil or past: now.
	GraceUntil atomic.Pointer[time.Time]
	// noting holds one token for who owns noted, the revision that the log
	// remembers as applied: a lock that is held while the disk works.
	noting chan struct{}
	noted  base.Revision
	// changingMembers is held from reading the node records to changing the configuration.
	changingMembers sync.Mutex
}

// appliedKey is where the system group's part of the Raft log keeps the index of
// a command that this node has applied, and so knows to be committed.
const appliedKey = "Applied"

// The calls between nodes that the system group serves (docs/formats/node-calls.md).
const (
	MethodPropose  = uint8(2)
	MethodIndex    = uint8(3)
	MethodNonKeyed = uint8(17)
)

// Options are what the system group needs of its node.
type Options struct {
	*raftgroup.Options
	// Committed and Synced are told how long each transaction and linearizable read took.
	Committed func(bytes int, d time.Duration)
	Synced    func(time.Duration)

	Transport *transport.Transport

	// These are described in cluster.Options.
	NodeID                    base.NodeID
	DataDir                   string
	LogMaxBytes, LogKeepBytes uint64

	// Fatal stops the node.
	Fatal func(error)
	// Changed is called when leadership may have changed; it must not block.
	Changed func()
	// CheckSpace fails while the disk is too full for writes that add data.
	CheckSpace func() error
	// Charge applies the quotas to non-keyed writes; nil admits all.
	Charge service.Charge
	// Rejoining returns the generation that a node asked for after it lost its log, or 0.
	Rejoining func(base.NodeID) uint64
}

// Start starts the replica. bootstrap is set on the founding node only.
func Start(ctx context.Context, o Options, generation uint64, bootstrap bool) (*System, error) {
	id := base.MakeReplicaID(o.NodeID, generation)
	s := &System{opts: o, noting: make(chan struct{}, 1), Store: broadcast.New(broadcast.Options{})}
	s.mirror = meta.NewMirror(s.Store)
	s.NonKeyed = service.New(systemGroup{s}, s.Store, o.Charge)
	if err := s.Init(ctx, o.Options, base.SystemGroup, id, generation); err != nil {
		return nil, err
	}
	dir := filepath.Join(o.DataDir, "system", fmt.Sprintf("%d", generation))
	snaps, err := openSystemSnapshots(o.DataDir, dir, s.RaftLogger())
	if err != nil {
		return nil, fmt.Errorf("opening the system group's snapshots: %w", err)
	}
	snaps.clusterVersion = s.clusterVersion
	end, err := s.checkRestart(snaps)
	if err != nil {
		return nil, err
	}
	if err := s.restore(snaps, end); err != nil {
		return nil, fmt.Errorf("restoring the metadata: %w", err)
	}
	var first *raft.Configuration
	if bootstrap {
		first = &raft.Configuration{Servers: []raft.Server{{
			ID: raft.ServerID(id), Address: raft.ServerAddress(o.NodeID), Suffrage: raft.Voter}}}
	}
	fsm := &systemFSM{store: s.Store, fatal: o.Fatal, changed: s.NonKeyed.Applied, restored: snaps.writeChecksum}
	err = s.Start(o.Transport, raftgroup.Hooks{
		FSM: fsm, Snaps: snaps,
		TakeOffice: s.takeOffice, Changed: o.Changed,
		Applied: func() uint64 { return s.Store.Snapshot().AppliedIndex() },
		// A log that does not fit its promises is looked at by checkSystem at the
		// next start.
		Stopped: o.Fatal,
	}, first)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// checkRestart demands that the log goes on where the newest snapshot ends, and
// returns that index; else the replica is damaged (base.ErrDamaged, R3).
func (s *System) checkRestart(snaps raft.SnapshotStore) (end uint64, err error) {
	metas, err := snaps.List()
	if err != nil {
		return 0, fmt.Errorf("listing the system group's snapshots: %w", err)
	}
	if len(metas) > 0 {
		end = metas[0].Index
	}
	first, err := s.Log.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return 0, err
	}
	if last > 0 && last < end { // a crash within the installation of a snapshot
		return end, s.Log.DeleteRange(first, last)
	}
	if first > end+1 {
		return 0, fmt.Errorf("the system group's log starts at %d, its newest snapshot ends at %d: %w", first, end, base.ErrDamaged)
	}
	return end, nil
}

// restore builds the map as this node had it: from its newest snapshot, which
// ends at end, and the entries behind it that the node had applied. So a node
// that restarts knows its shards, and serves them, while the system group has no
// quorum to say what is committed. Raft hands the same entries over again; the
// map skips them.
func (s *System) restore(snaps raft.SnapshotStore, end uint64) error {
	failpoint.Hit("cluster.metadata.restore")
	metas, err := snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		if err := s.restoreSnapshot(snaps, metas[0].ID); err != nil {
			return err
		}
	}
	applied, err := s.Log.GetUint64([]byte(appliedKey))
	if err != nil && err.Error() != base.ErrNotFound.Error() {
		return fmt.Errorf("reading what was applied: %w", err)
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return err
	}
	if held := max(last, end, s.Store.Snapshot().AppliedIndex()); applied > held {
		return fmt.Errorf("entry %d was applied, log and snapshots end at %d: %w", applied, held, base.ErrDamaged)
	}
	for i := end + 1; i <= min(applied, last); i++ {
		var e raft.Log
		if err := s.Log.GetLog(i, &e); err != nil {
			return fmt.Errorf("reading entry %d: %w", i, err)
		}
		if e.Type != raft.LogCommand {
			continue
		}
		// What the map refuses it refused the first time too.
		if _, err := s.Store.Apply(i, e.Data); err != nil {
			if err := unreadable(&e); err != nil {
				return err
			}
		}
		s.NonKeyed.Applied()
	}
	s.noted = s.Store.Snapshot().Revision()
	return nil
}

func (s *System) restoreSnapshot(snaps raft.SnapshotStore, id string) error {
	_, rc, err := snaps.Open(id) // checks the checksum
	if err != nil {
		return fmt.Errorf("opening snapshot %s: %w: %w", id, base.ErrDamaged, err)
	}
	err = s.Store.Restore(rc)
	if errors.Is(err, base.ErrCorrupt) {
		err = fmt.Errorf("snapshot %s: %w: %w", id, base.ErrDamaged, err)
	}
	return errors.Join(err, rc.Close())
}

// Note makes durable how far this node's copy of the metadata is, if it has
// changed: a restart does not know less (restore).
func (s *System) Note() error {
	select {
	case s.noting <- struct{}{}:
	case <-s.Ctx.Done():
		return fmt.Errorf("noting the metadata: %w", base.ErrClosed)
	}
	defer func() { <-s.noting }()
	snap := s.Store.Snapshot()
	if snap.Revision() <= s.noted {
		return nil
	}
	failpoint.Hit("cluster.metadata.before-note")
	if err := s.Log.SetUint64([]byte(appliedKey), snap.AppliedIndex()); err != nil {
		return fmt.Errorf("noting metadata revision %d: %w", snap.Revision(), err)
	}
	s.noted = snap.Revision()
	return nil
}

// Noted is the revision that a restart of this node would begin with at least.
func (s *System) Noted() base.Revision {
	s.noting <- struct{}{}
	defer func() { <-s.noting }()
	return s.noted
}

// takeOffice proposes the term's first command, a tick of the system clock.
func (s *System) takeOffice(ctx context.Context, r *raft.Raft, _ uint64) (uint64, error) {
	// Everything before is applied after a barrier: the clock is then the
	// newest that any leader gave.
	if err := s.AwaitIn(ctx, r.Barrier(raftgroup.EnqueueTimeout)); err != nil {
		return 0, raftgroup.Classify(err)
	}
	start := time.Now()
	committed := s.Store.Snapshot().Clock()
	clock := newLeaseClock(func() time.Duration { return time.Since(start) }, leaseStep(s.opts.CheckInterval), committed)
	if err := s.AwaitIn(ctx, r.Apply(broadcast.EncodeTick(clock.stampMs(committed)), raftgroup.EnqueueTimeout)); err != nil {
		return 0, raftgroup.Classify(err)
	}
	s.clock.Store(clock)
	v, err := s.View()
	if err != nil {
		return 0, err
	}
	// The clock stood while nobody led, but clients have yet to find this leader.
	s.GraceUntil.Store(nil)
	if v.SessionCount() > 0 {
		until := time.Now().Add(sessionGrace)
		s.GraceUntil.Store(&until)
	}
	return committed, ctx.Err()
}

// sessionGrace is for how long a new leader ends no sessions.
const sessionGrace = 20 * time.Second

// StampMs is the stamp for a proposal of this leader (leaseClock).
func (s *System) StampMs() (uint64, error) {
	c := s.clock.Load()
	if c == nil {
		return 0, s.NotLeader()
	}
	return c.stampMs(s.Store.Snapshot().Clock()), nil
}

// LeaseFromMs is from when a lease counts that is given by the view. The leader
// may be ahead of it by one step, so that the lease may be so much longer, and is
// never shorter.
func (s *System) LeaseFromMs(v *meta.View) uint64 {
	return v.Clock() + uint64(leaseStep(s.opts.CheckInterval).Milliseconds())
}

// View is the newest metadata that this node knows.
func (s *System) View() (*meta.View, error) { return s.mirror.View() }

// clusterVersion is the version in this node's copy of the metadata, or 0 if that cannot be read.
func (s *System) clusterVersion() int {
	v, err := s.View()
	if err != nil {
		return 0
	}
	return v.Version()
}

// Sync makes this node's copy at least as new as every change that was
// acknowledged anywhere before the call: a linearizable read of the metadata.
func (s *System) Sync(ctx context.Context) (*meta.View, error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, ProposeTimeout)
	defer cancel()
	index, err := s.leaderIndex(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.Store.WaitForIndex(ctx, index); err != nil {
		return nil, fmt.Errorf("waiting for the metadata: %w: %w", base.ErrNoQuorum, err)
	}
	s.opts.Synced(time.Since(start))
	return s.View()
}

// leaderIndex asks the leader for a confirmed index; it retries while an
// election is under way.
func (s *System) leaderIndex(ctx context.Context) (uint64, error) {
	var index uint64
	err := s.withLeader(ctx, func() error {
		i, err := s.ReadIndex(ctx)
		index = i
		return err
	}, func(leader base.NodeID) error {
		reply, err := s.opts.Transport.Call(ctx, leader, MethodIndex, nil)
		if err != nil { // a read has no effect: asking again is always safe
			return fmt.Errorf("%w: %w", base.ErrNoQuorum, err)
		}
		return json.Unmarshal(reply, &index)
	})
	return index, err
}

// withLeader runs local if this replica leads, else remote with the leader's
// node. What was not applied is tried again until the context ends.
func (s *System) withLeader(ctx context.Context, local func() error, remote func(base.NodeID) error) error {
	for {
		var err error
		leader := s.LeaderNode()
		switch {
		case s.Raft.State() == raft.Leader:
			err = local()
		case leader == "" || leader == s.opts.NodeID:
			err = s.NotLeader()
		default:
			err = remote(leader)
		}
		sentinel := base.SentinelOf(err)
		if err == nil || sentinel.Outcome != base.OutcomeNotApplied || !sentinel.Retryable {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("reaching the system group's leader: %w: %w", base.ErrNoQuorum, err)
		case <-s.Ctx.Done():
			return base.ErrShuttingDown
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Propose brings a transaction into the system group's log, here or at the
// leader, and waits until this node's copy has it.
func (s *System) Propose(ctx context.Context, txn broadcast.Txn) (broadcast.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, ProposeTimeout)
	defer cancel()
	var res broadcast.Result
	err := s.withLeader(ctx, func() error {
		r, err := s.proposeHere(ctx, txn)
		res = r
		return err
	}, func(leader base.NodeID) error {
		cmd, err := broadcast.EncodeTxn(txn)
		if err != nil {
			return err
		}
		reply, err := s.opts.Transport.Call(ctx, leader, MethodPropose, cmd)
		if err != nil {
			return err
		}
		return json.Unmarshal(reply, &res)
	})
	if err != nil {
		return res, err
	}
	// The index covers transactions that changed nothing as well.
	if err := s.Store.WaitForIndex(ctx, res.Index); err != nil {
		return res, fmt.Errorf("waiting for revision %d: %w", res.Revision, base.ErrDeadline)
	}
	return res, res.Err()
}

// proposeHere proposes at this leader, with its own stamp, and waits no longer than ctx.
func (s *System) proposeHere(ctx context.Context, txn broadcast.Txn) (broadcast.Result, error) {
	if _, err := s.Leading(); err != nil {
		return broadcast.Result{}, err
	}
	stamp, err := s.StampMs()
	if err != nil {
		return broadcast.Result{}, err
	}
	txn.Stamp = stamp
	cmd, err := broadcast.EncodeTxn(txn)
	if err != nil {
		return broadcast.Result{}, err
	}
	failpoint.Hit("cluster.metadata.before-propose")
	start := time.Now()
	f := s.Raft.Apply(cmd, raftgroup.EnqueueTimeout)
	if err := s.AwaitIn(ctx, f); err != nil {
		return broadcast.Result{}, raftgroup.Classify(err)
	}
	s.opts.Committed(len(cmd), time.Since(start))
	r, ok := f.Response().(systemResult)
	if !ok {
		return broadcast.Result{}, base.ErrInternal
	}
	return r.result, r.err
}

// maxRebuilds bounds how often update builds its transaction again.
const maxRebuilds = 20

// Update builds a transaction from a view that is linearizable at the call and
// proposes it, again from a newer view when a condition failed. build returns an
// empty transaction when there is nothing to do. If it would not do so after its
// own transaction, use UpdateOnce.
func (s *System) Update(ctx context.Context, build func(*meta.View) (broadcast.Txn, error)) (base.Revision, error) {
	return s.update(ctx, build, func() {})
}

// update is Update that calls inDoubt when the outcome of the newest transaction is unknown.
func (s *System) update(
	ctx context.Context, build func(*meta.View) (broadcast.Txn, error), inDoubt func(),
) (base.Revision, error) {
	v, err := s.Sync(ctx)
	if err != nil {
		return 0, err
	}
	for range maxRebuilds {
		txn, err := build(v)
		if err != nil {
			return v.Revision(), err
		}
		if meta.Empty(txn) {
			return v.Revision(), nil
		}
		res, err := s.Propose(ctx, txn)
		if err == nil {
			return res.Revision, nil
		}
		if base.OutcomeOf(err) == base.OutcomeUnknown {
			inDoubt()
		} else if !errors.Is(err, base.ErrPrecondition) {
			return v.Revision(), err
		}
		// After an unknown outcome too: the conditions of the rebuilt
		// transaction see whether the first one was applied.
		if v, err = s.Sync(ctx); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("changing the metadata: too many conflicting changes: %w", base.ErrOverloaded)
}

// ServeSystem registers what other nodes may ask of the system leader.
func (s *System) ServeSystem() {
	t := s.opts.Transport
	t.Handle(MethodPropose, func(ctx context.Context, _ base.NodeID, req []byte) ([]byte, error) {
		cmd, err := broadcast.DecodeCommand(req)
		if err != nil {
			return nil, err
		}
		if cmd.Kind != broadcast.CommandTxn {
			return nil, base.Invalid("command", "only transactions are forwarded")
		}
		res, err := s.proposeHere(ctx, broadcast.Txn{Conditions: cmd.Conditions, Then: cmd.Then})
		if err != nil {
			return nil, err
		}
		return json.Marshal(res)
	})
	t.Handle(MethodNonKeyed, func(ctx context.Context, _ base.NodeID, req []byte) ([]byte, error) {
		return s.NonKeyed.Serve(ctx, req)
	})
	t.Handle(MethodIndex, func(ctx context.Context, _ base.NodeID, _ []byte) ([]byte, error) {
		index, err := s.ReadIndex(ctx)
		if err != nil {
			return nil, err
		}
		return json.Marshal(index)
	})
}

// SnapshotIfLarge cuts the system group's log by bytes.
func (s *System) SnapshotIfLarge() error {
	if s.Log.Bytes() < s.opts.LogMaxBytes/4 {
		return nil
	}
	if err := s.Raft.ReloadConfig(s.Reloadable(s.Log, s.opts.LogKeepBytes/4)); err != nil {
		return err
	}
	if err := s.Raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("taking a snapshot of the system group: %w", err)
	}
	return nil
}

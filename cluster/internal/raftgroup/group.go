package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/logbridge"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// Group is what every Raft group of this node has in common: the raft instance
// on its part of the log and the transport, the office of a leader, and the
// confirmation of linearizable reads. The system group and the shard replicas
// build on it.
type Group struct {
	ID      base.GroupID
	Replica base.ReplicaID
	opts    *Options
	Logger  *slog.Logger

	Log   *raftlog.GroupLog
	Guard *raftlog.TermGuard
	Wire  *transport.Group
	Poll  poller
	Raft  *raft.Raft
	reads *readIndexer
	early *earlyLog
	// preVoter is the transport that raft has.
	preVoter raft.WithPreVote

	Ctx    context.Context // ends when the group is closed
	Cancel context.CancelFunc
	wg     sync.WaitGroup

	// applied is the index of the newest command that was applied here.
	applied func() uint64
	// stopped is told, on a goroutine of its own, why the log stopped raft.
	stopped func(error)

	life struct {
		sync.Mutex
		started bool  // raft's goroutines were started
		running bool  // raft was started and not asked to stop
		refused error // why the log or the term guard asked to stop
		closing bool  // no goroutine may be added to wg any more
	}
	// learners holds, under life, the commit index at which this leader first
	// looked at promoting a learner.
	learners map[raft.ServerID]uint64
	// lateness orders the voters that are asked for a confirmation. It holds a
	// map[raft.ServerID]int that the last round to end has made.
	lateness atomic.Value
	// roundTrip is a time.Duration: see RoundTrip.
	roundTrip atomic.Int64
	// lastPoll is the newest result of PollMembers.
	lastPoll atomic.Pointer[memberPoll]
	// Pulse is what liveness is told by.
	Pulse pulse
	// transfers guards raft against a second transfer of its office (CL7).
	transfers transfers
	// stalled belongs to beforeVote.
	stalled stalledElection
	// ended ends when raft's goroutines have; end says so.
	ended context.Context
	end   context.CancelFunc

	// Office is set while this replica leads and its TermStart is applied.
	Office atomic.Pointer[Office]
	// changed is told when leadership may have changed; it must not block.
	changed func()
	// silent is set while the node's disk hangs; nil: never.
	silent *atomic.Bool
}

// Office is a leader's term in which it may propose and serve (CL3).
type Office struct {
	Term  uint64
	Clock *LeaderClock
	since time.Time

	ClockPoll clockPoll
}

// poller asks other nodes for the highest term they ever stored or voted.
type poller interface {
	Poll(ctx context.Context, node base.NodeID, group base.GroupID) (transport.TermAnswer, error)
	RoundTrip(base.NodeID) time.Duration
}

// Hooks are what differs between the system group and a shard replica.
type Hooks struct {
	FSM   raft.FSM
	Snaps checkedSnapshots
	// GiveUp has the replica rebuilt from its peers; may be nil.
	GiveUp func(error)
	// Prepare fetches the files of a snapshot before Raft sees it; may be nil.
	Prepare func(ctx context.Context, meta transport.SnapshotMeta, manifest []byte, from base.NodeID) error
	// Refused is told why a replica elsewhere did not take a snapshot; may be nil.
	Refused func(error)
	// TakeOffice proposes what a new leader proposes first, waits until it is
	// applied and returns the newest stamp of the group's clock.
	TakeOffice func(ctx context.Context, r *raft.Raft, term uint64) (stampMs uint64, err error)
	// Changed is told when leadership may have changed; it must not block.
	Changed func()
	// Applied is the index of the newest command that was applied here.
	Applied func() uint64
	// WaitApplied waits until Applied has reached an index or cannot; may be nil.
	WaitApplied func(ctx context.Context, index uint64) error
	// Stopped is told why the log or the term guard stopped the replica.
	Stopped func(error)
}

// raftConfig is the configuration of every raft instance (R1-R4; design,
// section 9). Snapshots are taken by our own rule, by bytes, never by raft's; at
// start every state machine is what it was before raft is started.
func (g *Group) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.Replica)
	c.HeartbeatTimeout = g.opts.ElectionTimeout
	c.ElectionTimeout = g.opts.ElectionTimeout
	c.LeaderLeaseTimeout = g.opts.ElectionTimeout
	c.CommitTimeout = g.opts.CommitTimeout
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = 1 << 20
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.Logger = logbridge.New(g.Logger, "raft")
	return c
}

// Start opens the transport of the group and starts raft on it. bootstrap is
// the first configuration if this replica founds the group; nil elsewhere.
func (g *Group) Start(t *transport.Transport, h Hooks, bootstrap *raft.Configuration) error {
	if err := g.alignLog(h.Snaps); err != nil {
		return fmt.Errorf("starting group %s: %w", g.ID, err)
	}
	conf := g.raftConfig()
	logs := raftlog.NewStoppingStore(g.Log, g.stop)
	if bootstrap != nil {
		stable := withoutFirstTerm{g.Guard}
		exists, err := raft.HasExistingState(logs, stable, h.Snaps)
		if err != nil {
			return fmt.Errorf("starting group %s: %w", g.ID, err)
		}
		if !exists {
			if err := raft.BootstrapCluster(conf, logs, stable, h.Snaps, bootstrapTransport{}, *bootstrap); err != nil {
				return fmt.Errorf("bootstrapping group %s: %w", g.ID, err)
			}
		}
	}
	g.early = &earlyLog{LogStore: snapshotLogs{quietLogs{logs, g}, h.Snaps}, replicated: g.needsFollowers, spawn: g.Spawn}
	wire, err := t.Group(g.ID, transport.GroupOptions{Local: conf.LocalID, PrepareSnapshot: h.Prepare, SnapshotRefused: h.Refused,
		AwaitDurable: g.early.awaitDurable, BeforeVote: g.beforeVote, Beat: g.opts.ElectionTimeout / 4,
		Feed: feed{g}, PeerGone: g.peerGone, Room: func() <-chan struct{} { return g.room(h) },
		HasSnapshot:  func(m transport.SnapshotMeta) (bool, error) { return g.HasSnapshot(h.Snaps, m) },
		SnapshotOver: func(index uint64) (uint64, error) { return g.snapshotOver(h.Snaps, index) }})
	if err != nil {
		return fmt.Errorf("starting group %s: %w", g.ID, err)
	}
	g.early.appended = wire.Appended
	g.Wire, g.changed, g.applied, g.stopped = wire, h.Changed, h.Applied, h.Stopped
	g.ended, g.end = context.WithCancel(context.Background())
	peers := g.raftTransport(wire)
	g.preVoter = peers
	r, err := newRaft(conf, h.FSM, g.early, quietTerms{g.Guard, g}, h.Snaps, peers)
	if err != nil {
		g.end()
		return errors.Join(fmt.Errorf("starting raft of group %s: %w", g.ID, err), wire.Close())
	}
	g.Raft = r
	g.reads = newReadIndexer(g.Ctx, g.confirm)
	g.life.Lock()
	g.life.started, g.life.running = true, true
	refused := g.life.refused
	g.life.Unlock()
	if refused != nil { // the log failed while raft was starting
		g.stop(refused)
		return nil
	}
	g.Spawn(func() { g.watchOffice(h.TakeOffice) })
	g.Spawn(g.watchLeader)
	g.Spawn(g.watchPulse)
	g.Spawn(func() { g.watchSnapshot(h.Snaps, h.GiveUp) })
	return nil
}

// snapshotOver returns the end of the replica's own newest snapshot if that covers
// an entry which the log does not hold (any more); else 0.
func (g *Group) snapshotOver(snaps raft.SnapshotStore, index uint64) (uint64, error) {
	first, err := g.Log.FirstIndex()
	if err != nil || first != 0 && first <= index {
		return 0, err
	}
	own, err := g.restoredIndex(snaps)
	if err != nil || own < index {
		return 0, err
	}
	return own, nil
}

// HasSnapshot says whether raft must not get a snapshot that a leader sends,
// because this replica holds what it covers and more: in a snapshot of its own,
// or in a log that has the last entry, with its term, and entries behind it (the
// log matching property then says that it has all before). Such a request was
// delayed on its way, or while its files were fetched.
func (g *Group) HasSnapshot(snaps raft.SnapshotStore, m transport.SnapshotMeta) (bool, error) {
	if m.Term < g.Guard.HighestTerm() {
		return false, nil // raft refuses it and tells the sender of the newer term
	}
	own, err := g.restoredIndex(snaps)
	if err != nil {
		return false, err
	}
	if m.LastIndex <= own {
		return true, nil
	}
	last, err := g.Log.LastIndex()
	if err != nil || last <= m.LastIndex {
		return false, err
	}
	var e raft.Log
	if err := g.Log.GetLog(m.LastIndex, &e); err != nil {
		if errors.Is(err, raft.ErrLogNotFound) {
			return false, nil
		}
		return false, fmt.Errorf("looking for the end of a snapshot of %s in the log: %w", g.ID, err)
	}
	return e.Term == m.LastTerm, nil
}

// Spawn runs f, which must end with g.ctx; nothing is begun once the group is
// closing.
func (g *Group) Spawn(f func()) {
	g.life.Lock()
	if g.life.closing {
		g.life.Unlock()
		return
	}
	g.wg.Add(1)
	g.life.Unlock()
	go func() {
		defer g.wg.Done()
		f()
	}()
}

// stop is called when the log or the term guard cannot go on (W2, R1): the
// replica must not act on what it cannot keep. raft calls it from its main loop,
// or while it is starting: it never waits here.
func (g *Group) stop(err error) {
	g.life.Lock()
	if g.life.refused == nil {
		g.life.refused = err
	}
	running := g.life.running
	g.life.Unlock()
	if !running {
		return // start looks at refused, or raft stops already
	}
	g.Logger.Error("the replica stops: its log failed", "error", err)
	g.Spawn(func() {
		if err := g.shutdown(); err != nil {
			g.Logger.Warn("stopping raft", "error", err)
		}
		if g.stopped != nil {
			g.stopped(err)
		}
	})
}

// shutdown ends raft, once, and waits until its goroutines have ended.
func (g *Group) shutdown() error {
	g.life.Lock()
	first := g.life.running
	g.life.running = false
	g.life.Unlock()
	if !first {
		<-g.ended.Done()
		return nil
	}
	// raft closes its transport only after its goroutines have ended, and these
	// may wait for a peer that is gone: close it first.
	f := g.Raft.Shutdown()
	err := errors.Join(g.Wire.Close(), f.Error())
	g.end()
	return err
}

// watchOffice takes office whenever this replica becomes the leader.
func (g *Group) watchOffice(take func(context.Context, *raft.Raft, uint64) (uint64, error)) {
	leads := false
	retry := time.NewTimer(time.Hour)
	defer retry.Stop()
	for {
		select {
		case <-g.Ctx.Done():
			return
		case leads = <-g.Raft.LeaderCh():
		case <-retry.C:
			leads = leads && g.Raft.State() == raft.Leader
		}
		if !leads {
			g.Office.Store(nil)
			g.changed()
			continue
		}
		term := g.Raft.CurrentTerm()
		if o := g.Office.Load(); o != nil && o.Term == term {
			continue
		}
		g.Office.Store(nil)
		failpoint.Hit("cluster.office.before-term-start")
		stamp, err := take(g.Ctx, g.Raft, term)
		if err == nil && (g.Raft.State() != raft.Leader || g.Raft.CurrentTerm() != term) {
			err = base.ErrNotLeader
		}
		if err != nil {
			g.Logger.Debug("taking office failed", "term", term, "error", err)
			retry.Reset(20 * time.Millisecond)
			continue
		}
		failpoint.Hit("cluster.office.taken")
		start := time.Now()
		clock := newLeaderClock(func() time.Duration { return time.Since(start) }, stamp)
		clock.manualMs = g.opts.ManualMs
		g.Office.Store(&Office{Term: term, Clock: clock, since: start})
		g.Logger.Info("leading", "term", term)
		g.changed()
	}
}

// watchLeader tells changed about every change of the leader that raft
// observes.
func (g *Group) watchLeader() {
	ch := make(chan raft.Observation, 16) // non-blocking for raft: one lost is made up by the next check
	o := raft.NewObserver(ch, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	g.Raft.RegisterObserver(o)
	defer g.Raft.DeregisterObserver(o)
	for {
		select {
		case <-g.Ctx.Done():
			return
		case <-ch:
			g.changed()
		}
	}
}

// Leading returns the office of this replica, or an error with the leader's
// name as far as it is known.
func (g *Group) Leading() (*Office, error) {
	o := g.Office.Load()
	if g.silent != nil && g.silent.Load() {
		// raft's main loop waits for the disk and does not know yet that others
		// may lead; what it took now would wait with it.
		id := g.ID
		return nil, &base.Error{Cause: base.ErrNotReady, Group: &id, Ordinal: -1, RetryAfter: 50 * time.Millisecond,
			Hint: "the node's disk hangs; another node takes over, retry there"}
	}
	if o != nil && g.Raft.State() == raft.Leader && g.Raft.CurrentTerm() == o.Term {
		return o, nil
	}
	return nil, g.NotLeader()
}

// NotLeader is the error for a request that only a ready leader can serve.
func (g *Group) NotLeader() error {
	id := g.ID
	e := &base.Error{Cause: base.ErrNotLeader, Group: &id, Ordinal: -1, LeaderHint: g.LeaderNode()}
	if g.Raft.State() == raft.Leader {
		e.Cause = base.ErrNotReady
		e.Hint = "the leader has not finished taking office; retry"
		e.RetryAfter = 10 * time.Millisecond
	} else if e.LeaderHint == "" {
		e.Hint = "the shard has no leader at the moment; retry"
		e.RetryAfter = 50 * time.Millisecond
	}
	return e
}

// LeaderNode is the node that leads, as this replica knows; empty if unknown.
func (g *Group) LeaderNode() base.NodeID {
	addr, _ := g.Raft.LeaderWithID()
	return base.NodeID(addr)
}

// ReadIndex returns the index that a linearizable read which arrived now must
// see applied. It fails unless this replica leads (CL2).
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	if _, err := g.Leading(); err != nil {
		return 0, err
	}
	return g.reads.wait(ctx)
}

// confirm is one round of confirming office (design, section 3): note the term,
// then the newest command at or below the commit index, then ask the voters of
// the newest configuration for the highest term they ever stored or voted. A
// quorum must answer with a term not above ours.
func (g *Group) confirm(ctx context.Context) readPoint {
	g.opts.ReadRounds.Inc()
	o, err := g.Leading()
	if err != nil {
		return readPoint{err: err}
	}
	index := g.Log.NewestCommandAtOrBelow(g.Raft.CommitIndex())
	if index == 0 {
		// No command at or below is in the log any more: all of them were cut,
		// which happens only after they were applied and flushed (W2).
		index = g.applied()
	}
	voters, self, err := g.Voters()
	if err != nil {
		return readPoint{err: err}
	}
	quorum := len(voters)/2 + 1
	granted := 0
	if self && g.Guard.HighestTerm() <= o.Term {
		granted++
	}
	if granted < quorum {
		granted += g.askVoters(ctx, voters, o.Term, quorum-granted)
	}
	if granted < quorum {
		id := g.ID
		return readPoint{err: &base.Error{Cause: base.ErrNoQuorum, Group: &id, Ordinal: -1,
			Hint: fmt.Sprintf("%d of %d voters confirmed the leader; retry, and check the nodes with keelctl cluster status", granted, len(voters))}}
	}
	return readPoint{index: index}
}

// Voters returns the voters of the newest configuration, committed or not, and
// whether this replica is one of them.
func (g *Group) Voters() ([]raft.Server, bool, error) {
	f := g.Raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, false, fmt.Errorf("%w: reading the configuration: %v", base.ErrNotReady, err.Error())
	}
	var voters []raft.Server
	self := false
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
			self = self || s.ID == raft.ServerID(g.Replica)
		}
	}
	return voters, self, nil
}

// hedgeAfter is how long a voter may take, beyond the round trip, to confirm before the others are
// asked too: far above an answer, far below what a reader notices.
const hedgeAfter = 10 * time.Millisecond

// askVoters polls as many of the other voters as are needed, those first that
// confirmed last; the others too when one refuses, fails or takes long. It
// returns how many confirmed, as soon as need have.
func (g *Group) askVoters(ctx context.Context, voters []raft.Server, term uint64, need int) int {
	ctx, cancel := context.WithTimeout(ctx, 2*g.opts.ElectionTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == raft.ServerID(g.Replica) })
	lateness, _ := g.lateness.Load().(map[raft.ServerID]int)
	slices.SortStableFunc(others, func(a, b raft.Server) int { return cmp.Compare(lateness[a.ID], lateness[b.ID]) })
	type answer struct {
		id      raft.ServerID
		confirm bool
	}
	answers := make(chan answer, len(others))
	asked := 0
	ask := func(count int) {
		for ; asked < min(count, len(others)); asked++ {
			s := others[asked]
			go func() {
				a, err := g.Poll.Poll(ctx, base.NodeID(s.Address), g.ID)
				answers <- answer{s.ID, err == nil && a.Known && a.Replica == base.ReplicaID(s.ID) && a.Term <= term}
			}()
		}
	}
	ask(need)
	hedge := time.NewTimer(hedgeAfter + g.RoundTrip())
	defer hedge.Stop()
	granted, heard := 0, map[raft.ServerID]bool{}
	for granted < need && len(heard) < len(others) {
		select {
		case a := <-answers:
			heard[a.id] = a.confirm
			if a.confirm {
				granted++
			} else {
				ask(len(others))
			}
		case <-hedge.C:
			ask(len(others))
		}
	}
	late := map[raft.ServerID]int{}
	for i, s := range others {
		switch {
		case i >= asked:
			late[s.ID] = lateness[s.ID]
		case !heard[s.ID]:
			late[s.ID] = 1 // asked in vain, or slower than the others
		}
	}
	g.lateness.Store(late)
	return granted
}

// Close stops raft and waits for the group's goroutines.
func (g *Group) Close() error {
	g.Cancel()
	var err error
	if g.Raft != nil {
		err = g.shutdown()
	}
	g.life.Lock()
	g.life.closing = true
	g.life.Unlock()
	if g.reads != nil {
		g.reads.close()
	}
	g.wg.Wait()
	return err
}

// bootstrapTransport stands in for a transport in raft.BootstrapCluster, which
// only encodes the configuration with it.
type bootstrapTransport struct{ raft.Transport }

func (bootstrapTransport) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }
func (bootstrapTransport) DecodePeer(b []byte) raft.ServerAddress                  { return raft.ServerAddress(b) }

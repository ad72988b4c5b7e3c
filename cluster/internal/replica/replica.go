package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/cluster/internal/metrics"
	"github.com/keelstate/keelstate/cluster/internal/proposer"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/snapstore"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/store/memory"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// Replica is this node's copy of one shard: an engine store under a state
// machine, fed by a Raft group.
//
// Its directory (docs/formats/replica-directory.md) holds CURRENT, which names
// the live store; store-<n>/; the snapshot store; and DAMAGED, if the replica
// may not act any more.
type Replica struct {
	raftgroup.Group
	node       *Manager
	host       Host
	metrics    *metrics.Group
	generation uint64
	dir        string
	birth      base.Birth
	rng        keygroup.Range

	snaps    *snapstore.Store
	machine  *raftfsm.Machine
	writes   *proposer.Proposer
	backup   *backup.Shard
	snapping atomic.Bool // one snapshot at a time, begun by us

	// damage is why the replica may not act; set once (R3).
	damage atomic.Pointer[string]
	// stale is why the store has to be opened again; set once.
	stale atomic.Pointer[string]
	// lostFiles is the loss that has stopped the state machine; see RepairStore.
	lostFiles atomic.Pointer[error]
	// declaring holds one token for who proposes declarations: a lock that can be
	// waited for within a context.
	declaring chan struct{}
	// ticking holds one token for who proposes a tick for TTL.
	ticking    chan struct{}
	cleanup    cleanup
	sweeping   sweeping
	reclaiming reclaiming
	feeding    feeding
	// keptBytes is the size of the log after the last snapshot.
	keptBytes atomic.Uint64
	// markViews is what checkMarks remembers.
	markViews markViews
	// purging counts the looks in which an idle leader still proposes ticks, for
	// dropped families to go; owned by the check loop.
	purging int
	scrubs  scrubState
	lag     lag
	// balanceSince is when this leader was first seen not to be the preferred
	// one; owned by the check loop.
	balanceSince time.Time
	// alone: no files of older generations are left beside this one's.
	alone bool

	reshaping reshaping
	load      loadMeter
	// openedEpoch is the epoch that the store had when the replica started.
	openedEpoch base.Epoch
	// snapshotFor is the newest generation for which this leader has taken a snapshot.
	snapshotFor atomic.Uint64
	// sizesComparedAt belongs to replaceBloatedSnapshot.
	sizesComparedAt time.Time
	followerIndex   *raftgroup.FollowerIndex
	// lastStore is the highest number that NextStore has given.
	lastStore atomic.Uint64
	// movedIn says that this process created the replica, as the target of a move.
	movedIn bool
}

// Machine is the state machine; nil if the replica was found damaged before it had one.
func (r *Replica) Machine() *raftfsm.Machine { return r.machine }

// Backup is the replica's part in checkpoints, rollbacks and restores.
func (r *Replica) Backup() *backup.Shard { return r.backup }

// Generation tells the replica from earlier ones of its shard on this node.
func (r *Replica) Generation() uint64 { return r.generation }

// Stale says whether the replica has to be closed and opened again.
func (r *Replica) Stale() bool { return r.stale.Load() != nil }

const (
	currentFile = "CURRENT"
	damagedFile = "DAMAGED"
)

func (n *Manager) newReplica(rec *meta.Shard, self meta.Replica) *Replica {
	r := &Replica{node: n, host: n.host, generation: self.Generation, birth: rec.Birth, declaring: make(chan struct{}, 1),
		movedIn: self.Role == meta.RoleLearner && self.Generation > n.host.Generation(rec.ID),
		ticking: make(chan struct{}, 1), Group: raftgroup.Group{ID: rec.ID, Replica: self.ReplicaID},
		rng: keygroup.Range{Lo: keygroup.Group(rec.Lo), Hi: keygroup.Group(rec.Hi)},
		dir: filepath.Join(n.ShardDir(rec.ID), fmt.Sprintf("%d", self.Generation))}
	r.feeding.refreshes = semaphore.NewWeighted(allRefreshes)
	r.backup = n.opts.Backup.NewShard(r, backup.ShardOptions{Group: &r.Group, Dir: r.dir, Birth: r.birth, Snapping: &r.snapping, KeptBytes: &r.keptBytes})
	return r
}

// Open opens or creates the replica that rec gives to this node and
// starts it. A replica that is found damaged is returned with its damage set
// and is not started.
func (n *Manager) Open(rec *meta.Shard, self meta.Replica) (_ *Replica, err error) {
	r := n.newReplica(rec, self)
	existed := n.host.Generation(rec.ID) >= self.Generation
	if why := r.lost(rec.ID, existed); why != "" {
		return r, r.MarkDamaged(rec.ID, self.ReplicaID, why)
	}
	defer func() {
		if err != nil && r.Cancel != nil {
			r.Cancel() // it is tried again, with a new context
		}
	}()
	if err := r.Init(n.ctx, n.opts.Group(rec.ID), rec.ID, self.ReplicaID, self.Generation); err != nil {
		return nil, err
	}
	r.metrics = n.opts.Metrics.Group(rec.ID)
	failpoint.Hit("cluster.replica.log-made")
	if !existed {
		// After the log exists, before anything is promised in it.
		if err := n.host.NoteGeneration(rec.ID, self.Generation); err != nil {
			return nil, err
		}
	}
	failpoint.Hit("cluster.replica.noted")
	err = datadir.MissingAsCorrupt(r.openStore(rec))
	if err == nil {
		failpoint.Hit("cluster.replica.store-open")
		err = r.backup.Seed(rec, self)
	}
	if err == nil {
		err = r.seedFromSource(rec)
	}
	if err == nil {
		err = r.checkRestart()
	}
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) || errors.Is(err, base.ErrIdentity) {
		r.closeStore()
		return r, r.MarkDamaged(rec.ID, self.ReplicaID, err.Error())
	}
	if err != nil {
		r.closeStore()
		return nil, fmt.Errorf("opening replica %s of %s: %w", self.ReplicaID, rec.ID, err)
	}
	r.followerIndex = raftgroup.NewFollowerIndex(r.Ctx, r.catchUpWithLeader)
	r.writes = proposer.New(r.propose, r.RoundTrip, r.stampEntry, r.Await, r.metrics, &n.waves)
	err = r.Group.Start(n.opts.Transport, raftgroup.Hooks{
		FSM:    raftfsm.NewAdapter(r.machine, raftfsm.Hooks{Snapshot: r.snapshotFSM, Restore: r.restoreFSM}),
		Snaps:  raftSnapshots{r.snaps, r},
		GiveUp: r.giveUp, Prepare: r.prepareSnapshot, Refused: r.snapshotRefused,
		TakeOffice: r.takeOffice, Changed: n.host.Notify, Stopped: r.stopped,
		Applied: func() uint64 { index, _ := r.machine.Applied(); return index }, WaitApplied: r.machine.WaitApplied,
	}, firstConfiguration(rec, self))
	if err != nil {
		r.writes.Close()
		r.closeStore()
		if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) {
			return r, r.MarkDamaged(rec.ID, self.ReplicaID, err.Error())
		}
		return nil, err
	}
	return r, nil
}

// firstConfiguration is what the founding replica bootstraps with: only the
// first replica of the record does, and only in generation 1, which comes with
// an empty log once; the others start empty and get everything from it. So there
// is never more than one bootstrapped first entry (B24).
func firstConfiguration(rec *meta.Shard, self meta.Replica) *raft.Configuration {
	if s := rec.Source; s != nil && s.Empty() && self.Generation == 1 {
		return &raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(self.ReplicaID), Address: raft.ServerAddress(self.Node), Suffrage: raft.Voter}}}
	}
	if rec.Seed != nil || rec.Origin != nil || rec.Source != nil || rec.MaxGeneration > 1 || self.Generation != 1 || rec.Replicas[0].Node != self.Node {
		return nil
	}
	c := &raft.Configuration{}
	for _, p := range rec.Replicas {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ReplicaID), Address: raft.ServerAddress(p.Node), Suffrage: raft.Voter})
	}
	return c
}

// lost says why the replica cannot be the one that it was, empty if it can.
func (r *Replica) lost(id base.GroupID, existed bool) string {
	raw, err := os.ReadFile(filepath.Join(r.dir, damagedFile))
	switch {
	case err == nil:
		return strings.TrimSpace(string(raw))
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Sprintf("the mark of damage cannot be read: %v", err)
	}
	st, known := r.node.opts.Log.Group(id).State()
	if existed && (!known || st.Generation != r.generation || st.Tombstoned) {
		return "the replica's raft log is gone"
	}
	return ""
}

// MarkDamaged makes the damage durable: the replica does not vote, stand or
// count under this id any more, whatever happens to the node (R3, CL5).
func (r *Replica) MarkDamaged(id base.GroupID, replica base.ReplicaID, why string) error {
	if !r.damage.CompareAndSwap(nil, &why) {
		return nil
	}
	if r.Wire != nil { // its own, not that of a replica which has replaced it meanwhile
		r.Wire.Mute(true)
	}
	r.node.opts.Logger.Error("replica damaged; it will be rebuilt from its peers under a new id",
		"group", id.String(), "replica", string(replica), "cause", why)
	r.node.opts.Metrics.Damaged.WithLabelValues(id.String()).Inc()
	failpoint.Hit("cluster.damage.before-mark")
	if err := datadir.MakeDirs(r.node.opts.DataDir, r.dir); err != nil {
		return fmt.Errorf("marking %s damaged: %w", replica, err)
	}
	return datadir.WriteFileDurably(filepath.Join(r.dir, damagedFile), []byte(why+"\n"))
}

// openStore opens the live store and the snapshots.
func (r *Replica) openStore(rec *meta.Shard) error {
	if err := datadir.MakeDirs(r.node.opts.DataDir, r.dir); err != nil {
		return err
	}
	var err error
	if r.snaps, err = snapstore.Open(r.dir, r.Logger, r.node.opts.Remover.Remove); err != nil {
		return err
	}
	r.snaps.HashesLate = r.hashesLate
	if child, err := r.startsFromParent(rec); err != nil {
		return err
	} else if child {
		return r.openChild(rec)
	}
	name, err := r.CurrentStore()
	if err == nil {
		err = r.openMachine(name)
	}
	if err == nil {
		err = r.checkNotParent(rec)
	}
	if errors.Is(err, base.ErrCorrupt) {
		if name, err = r.startAnew(err); err == nil {
			err = r.openMachine(name)
		}
	}
	if err != nil {
		return err
	}
	return r.removeOldStores(name)
}

// openMachine opens a state machine on the store of that name.
func (r *Replica) openMachine(name string) error {
	store, err := r.node.opts.Driver.Open(filepath.Join(r.dir, name))
	if err != nil {
		return fmt.Errorf("opening %s: %w", name, datadir.MissingAsCorrupt(err))
	}
	return r.adoptStore(store)
}

// adoptStore opens the state machine on a store, which it closes if that fails.
func (r *Replica) adoptStore(store engine.Store) (err error) {
	r.machine, err = raftfsm.Open(store, raftfsm.Options{OnFatal: r.machineFailed, OnBarrier: r.backup.BarrierPassed, OnRollback: r.backup.RollBack,
		OnSplit: r.keepForChild, OnAbsorb: r.absorb, NewTailFile: handover.TailFiles(r.dir),
		MaxTailBytes: int(r.node.opts.Memory.Limit(memory.MergeTails) / 2)})
	if err != nil {
		return errors.Join(err, store.Close())
	}
	r.openedEpoch = r.machine.Header().Epoch
	r.backup.Attach(r.machine, r.snaps, r.snaps.Hashes, r.metrics)
	return nil
}

// CurrentStore returns the directory name of the live store; a new replica
// gets its first.
func (r *Replica) CurrentStore() (string, error) {
	raw, err := os.ReadFile(filepath.Join(r.dir, currentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "store-1", datadir.WriteFileDurably(filepath.Join(r.dir, currentFile), []byte("store-1\n"))
	}
	if err != nil {
		return "", fmt.Errorf("reading %s: %w", currentFile, err)
	}
	name := strings.TrimSpace(string(raw))
	if _, ok := storeNumber(name); !ok {
		return "", fmt.Errorf("%s names %q: %w", currentFile, name, base.ErrCorrupt)
	}
	return name, nil
}

// SetCurrentStore durably makes the store of that name the live one.
func (r *Replica) SetCurrentStore(name string) error {
	return datadir.WriteFileDurably(filepath.Join(r.dir, currentFile), []byte(name+"\n"))
}

func storeNumber(name string) (n uint64, ok bool) {
	digits, found := strings.CutPrefix(name, "store-")
	if !found || digits == "" || len(digits) > 18 {
		return 0, false
	}
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	return n, true
}

func (r *Replica) removeOldStores(live string) error {
	names, err := datadir.DirNames(r.dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		stem, _, _ := strings.Cut(n, ".") // an engine builds a copy under a name with a suffix
		if _, ok := storeNumber(stem); ok && n != live {
			if err := r.node.opts.Remover.Remove(filepath.Join(r.dir, n)); err != nil {
				return fmt.Errorf("removing old store %s: %w", n, err)
			}
		}
	}
	return nil
}

// checkRestart applies the restart rules of the design (section 2): the store
// must be that of this group and birth, the newest snapshot is taken if it
// holds more than the store, and log and snapshot together must explain what
// the store has applied. Else the replica is damaged.
func (r *Replica) checkRestart() error {
	if h := r.machine.Header(); h.Birth != 0 && (h.Group != r.ID || h.Birth != r.birth) {
		return fmt.Errorf("the store is that of group %s birth %x: %w", h.Group, uint64(h.Birth), base.ErrIdentity)
	}
	manifest, rmeta, files, err := r.snaps.Newest()
	if err != nil {
		return err
	}
	var snapIndex, engineIndex uint64
	if manifest != nil {
		snapIndex, engineIndex = rmeta.Index, manifest.Index
		if applied, _ := r.machine.Applied(); engineIndex > applied {
			r.Logger.Warn("the newest snapshot holds more than the store; rebuilding from it", "applied", applied, "snapshot", engineIndex)
			if err := r.rebuildStore(manifest, files); err != nil {
				return err
			}
		}
	}
	first, err := r.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := r.Log.LastIndex()
	if err != nil {
		return err
	}
	applied, _ := r.machine.Applied()
	// A crash between the installation of a snapshot and the cut of the log
	// before it leaves entries that the snapshot has overtaken.
	if last > 0 && last < snapIndex {
		if err := r.Log.DeleteRange(first, last); err != nil {
			return fmt.Errorf("cutting the log before snapshot %d: %w", snapIndex, err)
		}
		first, last = 0, 0
	}
	switch {
	case first > snapIndex+1:
		return fmt.Errorf("the log starts at %d, the newest snapshot ends at %d, the store at %d: %w", first, snapIndex, applied, base.ErrDamaged)
	case applied > max(last, engineIndex):
		return fmt.Errorf("the store has applied %d, the log ends at %d: %w", applied, max(last, engineIndex), base.ErrDamaged)
	}
	return nil
}

// closeStore closes what openStore opened.
func (r *Replica) closeStore() {
	if r.machine != nil {
		if err := r.machine.Close(); err != nil {
			r.Logger.Warn("closing the state machine", "error", err)
		}
	}
}

// machineFailed is called when the state machine stops for good.
func (r *Replica) machineFailed(err error) {
	if errors.Is(err, base.ErrReopen) {
		r.markStale(err.Error())
		return
	}
	var unreadable *raftfsm.UnreadableCommand
	if (errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged)) && !errors.As(err, &unreadable) {
		if !r.stoppedByLoss() {
			r.damaged(err)
		}
		return
	}
	if isMissingPath(err) && r.stoppedByLoss() {
		return
	}
	r.host.Fatal(fmt.Errorf("replica %s of %s: %w", r.Replica, r.ID, err))
}

// Damaged says whether the replica was marked damaged.
func (r *Replica) Damaged() bool { return r.damage.Load() != nil }

// damaged marks the running replica damaged.
func (r *Replica) damaged(err error) {
	if merr := r.MarkDamaged(r.ID, r.Replica, err.Error()); merr != nil {
		r.host.Fatal(merr)
	}
	r.host.Notify()
}

// stopped is called when the replica's log or term refused what raft asked: a
// failed disk ends the node by itself; anything else means that log and promises
// do not fit together, which only a new replica id mends (R3).
func (r *Replica) stopped(err error) {
	if !errors.Is(err, base.ErrDiskFailed) && !errors.Is(err, base.ErrClosed) {
		r.damaged(err)
	}
}

// restoreFSM swaps in the snapshot whose manifest Raft hands over; its files
// are local and verified. It runs in place of an apply.
func (r *Replica) restoreFSM(rc io.ReadCloser) error {
	defer rc.Close()
	raw, err := io.ReadAll(io.LimitReader(rc, snapstore.MaxManifestBytes+1))
	if err != nil {
		return fmt.Errorf("reading manifest: %w", err)
	}
	manifest, err := snapshot.Decode(raw)
	if err != nil {
		return err
	}
	if applied, _ := r.machine.Applied(); applied >= manifest.Index {
		// The store survived a restart with more than the snapshot holds; what
		// comes next in the log is skipped up to there.
		r.Logger.Info("the snapshot holds nothing new", "applied", applied, "snapshot", manifest.Index)
		return nil
	}
	files, err := r.snaps.FilesOf(snapstore.ManifestSum(raw))
	if err != nil {
		return err
	}
	if err := r.installStore(manifest, files); err != nil {
		r.metrics.Snapshot("failed")
		return err
	}
	r.metrics.Snapshot("installed")
	return nil
}

// installStore builds a new store from a snapshot's files beside the live one,
// opens it, makes it the live one by one rename, and swaps the machine to it.
func (r *Replica) installStore(manifest *snapshot.Manifest, files string) error {
	live, err := r.CurrentStore()
	if err != nil {
		return err
	}
	failpoint.Hit("cluster.install.begin")
	name, err := r.NextStore()
	if err != nil {
		return fmt.Errorf("installing snapshot: %w", err)
	}
	dir := filepath.Join(r.dir, name)
	if err := snapshot.Link(dir, files, manifest); err != nil {
		return errors.Join(fmt.Errorf("installing snapshot: %w", err), os.RemoveAll(dir))
	}
	failpoint.Hit("cluster.install.linked")
	store, err := r.node.opts.Driver.Open(dir)
	if err != nil {
		return errors.Join(fmt.Errorf("installing snapshot: opening %s: %w", name, err), os.RemoveAll(dir))
	}
	if err := backup.Holds(store, manifest); err != nil {
		return errors.Join(fmt.Errorf("installing snapshot: %w", err), store.Close(), os.RemoveAll(dir))
	}
	failpoint.Hit("cluster.install.before-current")
	if err := r.SetCurrentStore(name); err != nil {
		return errors.Join(err, store.Close())
	}
	failpoint.Hit("cluster.install.after-current")
	old := filepath.Join(r.dir, live)
	if err := r.machine.Swap(store, func(s engine.Store) {
		failpoint.Hit("cluster.install.before-remove-old")
		if err := errors.Join(s.Close(), r.node.opts.Remover.Remove(old)); err != nil {
			r.Logger.Warn("removing the replaced store", "error", err)
		}
	}); err != nil {
		back := r.SetCurrentStore(live)
		return errors.Join(fmt.Errorf("installing snapshot: %w", err), back, store.Close())
	}
	r.backup.StoreInstalled()
	r.reshaping.inherited.installs.Add(1)
	return nil
}

// Shutdown stops the replica and closes its store. What is not flushed is in the
// Raft log.
func (r *Replica) Shutdown() error {
	if r.Raft == nil {
		return nil
	}
	err := r.Group.Close()
	r.followerIndex.Close()
	r.writes.Close()
	return errors.Join(err, r.machine.Close())
}

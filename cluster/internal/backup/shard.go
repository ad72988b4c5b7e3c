package backup

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// Replica is what a Shard needs of its replica.
type Replica interface {
	// Command proposes a command and waits until it is applied.
	Command(ctx context.Context, cmd []byte) (*raftfsm.Outcome, error)
	// Flush flushes the live store.
	Flush() error
	// CurrentStore is the directory name of the live store, and NextStore a name for
	// a new one. SetCurrentStore switches durably.
	CurrentStore() (string, error)
	NextStore() (string, error)
	SetCurrentStore(name string) error
	// Damaged says that the replica may no longer act.
	Damaged() bool
	// Suspect reports an error that may mean local corruption.
	Suspect(error) error
}

// Snapshots is a replica's store of Raft snapshots.
type Snapshots interface {
	raft.SnapshotStore
	// Incoming is the directory for files that are not a snapshot yet.
	Incoming() string
	// Stage takes over an engine checkpoint and returns its encoded manifest.
	Stage(ctx context.Context, dir string, m *snapshot.Manifest) ([]byte, error)
}

// Metrics counts the work of one Shard.
type Metrics interface {
	Barrier(pause time.Duration)
	Upload(outcome string)
	Ahead(outcome string)
	Materialised()
	Changelog(bytes int64, segments int)
	FetchedFrom(source string) prometheus.Counter
}

// ShardOptions describe a replica before its store is open.
type ShardOptions struct {
	Group *raftgroup.Group
	Dir   string
	Birth base.Birth
	// Snapping is set while a Raft snapshot is taken, and KeptBytes is the size of the
	// log after the last one. The replica takes snapshots too, so both are shared.
	Snapping  *atomic.Bool
	KeptBytes *atomic.Uint64
}

// Shard does one replica's part of checkpoints, rollbacks and restores.
type Shard struct {
	*raftgroup.Group
	node      *Manager
	host      Replica
	dir       string
	birth     base.Birth
	snapping  *atomic.Bool
	keptBytes *atomic.Uint64

	// These are set by Attach. A replica that is damaged at start may lack them.
	machine *raftfsm.Machine
	snaps   Snapshots
	hashes  *snapshot.HashCache
	metrics Metrics
	// replayed is the end of the log that an earlier process left.
	replayed uint64

	// passing holds one token for who proposes a barrier.
	passing chan struct{}
	// passedBarrier is the newest barrier for which the uploader's part was begun,
	// or that the store held when it was opened or installed.
	passedBarrier atomic.Uint64
	// telling says that the system group is being told that an upload is lost.
	telling atomic.Bool
	// flushWait is since when the leader waits for an uploader's flush; owned by
	// the checkpoint loop.
	flushWait struct {
		attempt uint64
		since   time.Time
	}
	rollback  rollbackWork
	linked    linkedCheckpoints
	changelog changelog
	// storing says that the log is being stored between two checkpoints.
	storing atomic.Bool
}

// NewShard returns the Shard of a replica that is being opened.
func (n *Manager) NewShard(host Replica, o ShardOptions) *Shard {
	return &Shard{Group: o.Group, node: n, host: host, dir: o.Dir, birth: o.Birth,
		snapping: o.Snapping, keptBytes: o.KeptBytes, passing: make(chan struct{}, 1)}
}

// Attach is called once the store is open, before Seed and before Raft starts.
func (r *Shard) Attach(machine *raftfsm.Machine, snaps Snapshots, hashes *snapshot.HashCache, metrics Metrics) {
	r.machine, r.snaps, r.hashes, r.metrics = machine, snaps, hashes, metrics
	r.replayed, _ = r.Log.LastIndex() // a log that cannot be read fails the start
	r.StoreInstalled()
}

// StoreInstalled is called after a snapshot has replaced the store.
func (r *Shard) StoreInstalled() { r.passedBarrier.Store(r.machine.Header().Barrier) }

// MembersLock must be held to change the group's members. A rollback holds it while
// it proposes its entry.
func (r *Shard) MembersLock() *sync.Mutex { return &r.rollback.members }

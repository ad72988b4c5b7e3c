package quota

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Host is what quotas need of their node.
type Host interface {
	// View is the node's newest copy of the metadata.
	View() (*meta.View, error)
	// System fails unless the cluster is initialized.
	System() (System, error)
	Leads(shard base.GroupID) bool
	// Replicas are those that run on the node.
	Replicas() map[base.GroupID]Replica
	// Call has Manager.Serve of a node answer, which may be this one.
	Call(ctx context.Context, node base.NodeID, request []byte) ([]byte, error)
}

// System is the node's replica of the system group.
type System interface {
	Sync(ctx context.Context) (*meta.View, error)
	Update(ctx context.Context, build func(*meta.View) (broadcast.Txn, error)) (base.Revision, error)
}

// Replica is a shard's copy on this node.
type Replica interface {
	// StateBytes sums up by keyspace the size of some states, and of their writes that
	// the size does not count yet.
	StateBytes(states []*meta.Declaration) (stored, buffered map[string]uint64, err error)
	// Shrink stores the buffered writes, and frees the space of what is removed or expired.
	Shrink(ctx context.Context, states []*meta.Declaration) error
}

// Options of a Manager; the zero value means the defaults.
type Options struct {
	// Adds says whether a request is more than a removal. Default: every request is.
	Adds func(*raftfsm.Request) bool
	// Interval is the time between two measurements. Default 1 s.
	Interval time.Duration
	// Now is a monotonic clock. Default time.Now.
	Now func() time.Time
	// Logger; default: discard.
	Logger *slog.Logger
}

// Manager holds the accounts of one node.
type Manager struct {
	host Host
	opts Options

	mu       sync.Mutex
	accounts map[string]*account
	// sizes is the last that each shard's leader has reported.
	sizes map[base.GroupID]shardSizes
}

// account is what a node knows of a keyspace that has a quota.
type account struct {
	limiter
	// used is what was charged and not refunded. perSecond is its growth up to sampled.
	used, usedBefore, perSecond amount
	sampled                     time.Time
	// throttled and capped count refusals.
	throttled, capped uint64

	size size
	// overs counts the measurements in a row that exceeded the cap.
	overs int
}

// New returns a manager. Rates hold at once, and caps while Run runs.
func New(host Host, o Options) *Manager {
	if o.Adds == nil {
		o.Adds = func(*raftfsm.Request) bool { return true }
	}
	if o.Interval == 0 {
		o.Interval = time.Second
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Manager{host: host, opts: o, accounts: map[string]*account{}}
}

func (m *Manager) accountLocked(keyspace string) *account {
	a := m.accounts[keyspace]
	if a == nil {
		a = &account{sampled: m.opts.Now()}
		m.accounts[keyspace] = a
	}
	return a
}

// Run measures and frees space until the context ends. Each has its own goroutine,
// because a compaction takes long.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	s := &shrinker{m: m}
	wg.Go(func() { m.every(ctx, s.run) })
	m.every(ctx, m.measure)
}

// nodesPerInterval keeps a node's work constant as the cluster grows: every node asks
// every other, so a larger cluster asks less often.
const nodesPerInterval = 5

func (m *Manager) every(ctx context.Context, do func(context.Context, *meta.View)) {
	for pause := m.opts.Interval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		if v, err := m.host.View(); err == nil {
			do(ctx, v)
			pause = m.opts.Interval * time.Duration(max(len(members(v)), nodesPerInterval)) / nodesPerInterval
		}
	}
}

func members(v *meta.View) (nodes []base.NodeID) {
	for _, n := range v.Nodes() {
		if n.State != meta.NodeRemoved {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

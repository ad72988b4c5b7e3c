package service

import (
	"context"
	"sync/atomic"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

// Group is this node's replica of the system group.
type Group interface {
	// View is the local copy; Sync makes it linearizable first.
	View() (*meta.View, error)
	Sync(ctx context.Context) (*meta.View, error)
	// HasLeader reports whether the replica is in touch with a leader.
	HasLeader() bool
	// AtLeader has the leader's Service.Serve answer a message.
	AtLeader(ctx context.Context, msg []byte) ([]byte, error)
	// Admit refuses a write unless this replica leads and, if it adds data, has space.
	Admit(adds bool) error
	// Propose commits a transaction at this replica, which must lead.
	Propose(ctx context.Context, txn broadcast.Txn) (broadcast.Result, error)
	// Publish tells the followers at once what is committed. It does not wait.
	Publish()
}

// Charge admits a write at the leader, or refuses it for its keyspace's rate. settle is
// told whether this attempt may have been applied.
type Charge func(v *meta.View, w *nonkeyed.Write) (settle func(applied bool), err error)

// Service is the non-keyed state of one node.
type Service struct {
	group  Group
	store  *broadcast.Store
	charge Charge
	// forwarding bounds this node's calls to the leader, and proposing the leader's
	// entries (NS1).
	forwarding, proposing *queue
	cut                   atomic.Pointer[cut]
}

// New serves the state in store, which is group's. A nil charge admits every write.
func New(group Group, store *broadcast.Store, charge Charge) *Service {
	if charge == nil {
		charge = func(*meta.View, *nonkeyed.Write) (func(bool), error) { return func(bool) {}, nil }
	}
	return &Service{group: group, store: store, charge: charge, forwarding: newQueue(maxForwarded), proposing: newQueue(1)}
}

// Position is the point that an answer shows.
type Position struct {
	Cluster  base.ClusterID `json:"cluster"`
	Revision base.Revision  `json:"revision"`
	// Barrier is the newest checkpoint that does not hold what follows (NS3).
	Barrier uint64 `json:"barrier"`
	// Incarnation is set in the answers to reads, which are not forwarded.
	Incarnation *uint64 `json:"-"`
}

// PositionOf is the position of a view of an initialized cluster.
func PositionOf(v *meta.View) Position {
	return Position{Cluster: v.Cluster().ID, Revision: v.Revision(), Barrier: v.PassedBarrier(), Incarnation: new(uint64(v.Cluster().Incarnation))}
}

// positionAt is that of a revision that the local copy has reached.
func (s *Service) positionAt(rev base.Revision) (Position, error) {
	v, err := s.group.View()
	if err != nil {
		return Position{}, err
	}
	p := PositionOf(v)
	p.Revision = rev
	return p, nil
}

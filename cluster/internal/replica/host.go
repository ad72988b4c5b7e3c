package replica

import (
	"context"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Host is all that replicas know of their node.
type Host interface {
	Metadata
	Lifecycle
	Neighbours
}

// Metadata is the node's copy of the cluster's metadata.
type Metadata interface {
	// View is the newest copy.
	View() (*meta.View, error)
	// WaitView waits a bounded time for a copy of at least that revision.
	WaitView(ctx context.Context, rev base.Revision) (*meta.View, error)
	// SyncView returns a copy with everything that was committed before the call.
	SyncView(ctx context.Context) (*meta.View, error)
	// Changed is closed by the next Notify or change of the metadata.
	Changed() <-chan struct{}
	// Notify says that something may have changed that others wait for.
	Notify()
}

// Lifecycle is what the node decides and records about its replicas.
type Lifecycle interface {
	// Generation is the highest that the node has ever opened of a shard, or 0.
	Generation(id base.GroupID) uint64
	// NoteGeneration records it durably.
	NoteGeneration(id base.GroupID, generation uint64) error
	// ReplaceDamaged asks for a new generation. It fails unless the other voters are a quorum.
	ReplaceDamaged(ctx context.Context, id base.GroupID, generation uint64) error
	// BuildRecovered runs the build of a recovery's new shard, and reports its outcome.
	BuildRecovered(id base.GroupID, build func() error) error
	// RefuseWrite fails for a write that the node's disk has no room for.
	RefuseWrite(req *raftfsm.Request) error
	// DiskRoom returns the free bytes, and whether the disk counts as full.
	DiskRoom() (free uint64, full bool)
	// Fatal stops the node.
	Fatal(err error)
}

// Neighbours are the other replicas, on this node and on its peers.
type Neighbours interface {
	// Sibling is this node's running replica of a shard.
	Sibling(id base.GroupID) (*Replica, error)
	// Local is this node's replica of a shard in whatever state, or nil.
	Local(id base.GroupID) *Replica
	// WithFormer calls f with the stopped replica of a shard that has left the shard
	// map. Only a replica that is being opened may call it.
	WithFormer(ctx context.Context, id base.GroupID, f func(*Replica) error) error
	// PeerStatus asks another node about its replica of a shard.
	PeerStatus(node base.NodeID, id base.GroupID) (*GroupStatus, error)
	// CanLead reports whether a node answers, is not shutting down, and has a working disk.
	CanLead(ctx context.Context, node base.NodeID) bool
	// Connected reports whether any group of this node knows its leader.
	Connected() bool
}

package cluster

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// The requests to one shard, and what its replicas answer. They are types of this
// package because they are released API.

// Route says which shard a request is meant for, under which version of the
// map, and how new the sender's view of the metadata is.
type Route struct {
	Group       base.GroupID
	Epoch       base.Epoch
	Incarnation base.Incarnation
	// MetadataRevision is the newest metadata revision that the client has
	// seen: before this node refuses a state or session that it does not know,
	// it waits until its copy is at least that new.
	MetadataRevision base.Revision
	// Consistency applies to reads and scans.
	Consistency Consistency
}

func (r Route) toReplica() replica.Route {
	return replica.Route{Group: r.Group, Epoch: r.Epoch, Incarnation: r.Incarnation, MetadataRevision: r.MetadataRevision,
		Consistency: replica.Consistency(r.Consistency)}
}

// Consistency says who may answer a read and how old the answer may be. The zero value is
// a linearizable read at the leader.
type Consistency replica.Consistency

// ReadRequest is a list of queries to one shard, answered from one instant.
type ReadRequest struct {
	Route
	// Queries have their Group left empty; it is computed from the key.
	Queries []state.Query
	// Room, if set, is told between two parts of the read how many bytes its
	// answers have so far; an error ends the read with it.
	Room func(bytes int) error
}

// ReadReply answers a ReadRequest: Answers[i] or Errs[i] is for Queries[i].
type ReadReply replica.ReadReply

// ScanRequest scans one state of one shard from one instant.
type ScanRequest struct {
	Route
	// Query.Range with Hi = 0 means the whole range of the shard.
	Query state.ScanQuery
	// Key, if not nil, is a QueryPage: the scan is of the elements or entries of
	// that key and namespace, and Query is not looked at. Its Group is left
	// empty; it is computed from the key.
	Key *state.Query
	// Peek shows no expired value and refreshes no TTL.
	Peek bool
}

// Scan is a scan that is open on one instant.
type Scan replica.Scan

// Next returns the next page and the cursor after it; more is false at the end.
func (s *Scan) Next(ctx context.Context) (items []state.ScanItem, cursor []byte, more bool, err error) {
	return (*replica.Scan)(s).Next(ctx)
}

// SetPageBytes replaces ScanRequest.Query.PageBytes for the next pages.
func (s *Scan) SetPageBytes(n int) { (*replica.Scan)(s).SetPageBytes(n) }

// Token is the position that the scan shows.
func (s *Scan) Token() raftfsm.Token { return (*replica.Scan)(s).Token() }

// Close releases the instant.
func (s *Scan) Close() { (*replica.Scan)(s).Close() }

// GroupStatus is one replica on this node.
type GroupStatus replica.GroupStatus

// ReplicaHash is one replica's hash at an index that all replicas share.
type ReplicaHash replica.Hash

// ReplicaScrub is what one replica found when it read all of its files.
type ReplicaScrub struct {
	Node    base.NodeID    `json:"node"`
	Replica base.ReplicaID `json:"replica"`
	Bytes   uint64         `json:"bytes"` // that were read
	Took    time.Duration  `json:"tookNs"`
	// Findings are what is damaged; empty if nothing is.
	Findings []ScrubFinding `json:"findings,omitempty"`
	// Error says why not everything was read; empty if it was.
	Error string `json:"error,omitempty"`
}

// ScrubFinding is damage in one part of a replica: its store, its snapshots or
// its part of the Raft log. Detail names files, and offsets where they are known.
type ScrubFinding struct {
	Part   string `json:"part"` // store, snapshot or raftlog
	Detail string `json:"detail"`
}

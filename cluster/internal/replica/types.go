package replica

import (
	"time"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Route is described at cluster.Route.
type Route struct {
	Group            base.GroupID
	Epoch            base.Epoch
	Incarnation      base.Incarnation
	MetadataRevision base.Revision
	Consistency      Consistency
}

// ReadRequest is described at cluster.ReadRequest.
type ReadRequest struct {
	Route
	Queries []state.Query
	Room    func(bytes int) error
}

// ScanRequest is described at cluster.ScanRequest.
type ScanRequest struct {
	Route
	Query state.ScanQuery
	Key   *state.Query
	Peek  bool
}

// ReadReply answers a ReadRequest: Answers[i] or Errs[i] is for Queries[i].
type ReadReply struct {
	Answers []state.Answer
	Errs    []error
	Token   raftfsm.Token
}

// Hash is one replica's hash at an index that all replicas share.
type Hash struct {
	Node    base.NodeID `json:"node"`
	Index   uint64      `json:"index"`
	ClockMs uint64      `json:"clockMs"`
	Content []byte      `json:"content"`
	Ops     []byte      `json:"ops"`
	Error   string      `json:"error,omitempty"`
}

// ScrubResult is described at cluster.ReplicaScrub.
type ScrubResult struct {
	Bytes    uint64
	Took     time.Duration
	Findings []ScrubFinding
	Error    string
}

// ScrubFinding is described at cluster.ScrubFinding.
type ScrubFinding struct{ Part, Detail string }

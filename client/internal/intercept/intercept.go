// Package intercept joins package keel to the consumer of partitions, which imports it. Through a context, the
// consumer takes over the reads and writes of the ordinary handles. Through a Store, it sends them on.
package intercept

import (
	"context"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Key is the context key of a Call.
type Key struct{}

// Call is one run of a user's function.
type Call interface {
	// Cluster is the id of the cluster whose handles it takes over.
	Cluster() string
	Read(keygroup.Group, *pb.Query) (*pb.Answer, error)
	// Pages calls f with each page of a list or map until it returns false. They lack the writes that f makes.
	Pages(g keygroup.Group, q *pb.Query, f func(*pb.Answer) bool) error
	// Write may keep and change the mutation, but not what its fields refer to.
	Write(*pb.Mutation) error
	// Fail returns the error, and makes the function fail with it even if that ignores it.
	Fail(error) error
}

// Read is a query and, after Store.Read, its result.
type Read struct {
	Group  keygroup.Group
	Query  *pb.Query
	Answer *pb.Answer
	Err    error
}

// Store is the client of a job, below its handles. It reads at the leaders.
type Store interface {
	// Shards returns the key groups of each shard, in order. The client must be ready.
	Shards() []keygroup.Range
	Read(context.Context, []*Read)
	// Write starts a request that applies as a whole, and only while its key groups share a shard.
	// The mutations must have their ordinals.
	Write(context.Context, keygroup.Range, *pb.WriteRequest) (wait func(context.Context) error)
	// Spans reads those of the job, from the first key group to the last.
	Spans(context.Context) (owner.Spans, error)
}

// Of is set by package keel. Given a *keel.Job, it returns the job's *keel.Client and Store.
var Of func(job any) (client any, store Store)

// SpanMutation replaces the span that has a stamp.
func SpanMutation(job uint32, follows uint64, s *owner.Span) *pb.Mutation {
	return &pb.Mutation{State: job, Op: pb.MutationOp_MUTATION_OP_SPAN, KeyGroup: new(s.Lo), Version: follows,
		Value: s.Append(nil)}
}

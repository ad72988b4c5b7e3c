// Package consume applies the records of a worker's partitions to keyed state exactly once, and fires their timers.
// docs/partition-ownership.md has the design.
//
// It must not know a Kafka library. The Source decides which worker has which partition.
//
// Concurrency: Run does all of its work on the caller's goroutine and in coroutines.
//
// Invariants:
//
//	CO1  The writes for a key go in one request with the span that covers it, for each partition that caused any.
//	CO2  A function is called only for a record that its span lacks, after the requests that were sent.
//	CO3  The job's watermark passes no partition of the topic, and an idle one only while it has no unread record.
package consume

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Record is one offset of a partition.
type Record struct {
	Partition int32
	Offset    int64
	// Epoch is the record's leader epoch plus 1. It is 0 if that is unknown, and without Data.
	Epoch uint64
	// Data is for Options.Prepare. It is nil at an offset without a record, such as the end of a transaction.
	Data any
}

// Bounds are the first offset that a partition has, and the one after its last.
type Bounds struct{ Start, End int64 }

// Extent is a topic at one moment.
type Extent struct {
	// ID changes when the topic is recreated.
	ID         string
	Partitions []Bounds
}

// Source is a topic and a member of a consumer group. The worker waits and tries again after any error but a Fatal.
type Source interface {
	// Assignment returns the worker's partitions if they have changed, and otherwise a nil function. The worker
	// calls that once it has let go of the others.
	Assignment() (partitions []int32, done func())
	Extent(context.Context) (Extent, error)
	// Seek makes Poll return these partitions of the topic with an id, from these offsets, and no others.
	Seek(id string, offsets map[int32]int64) error
	// Poll returns no records if the wait or the context has ended.
	Poll(ctx context.Context, wait time.Duration, limit int) ([]Record, error)
	// Skip returns an offset below which there is no record from the given one on.
	Skip(ctx context.Context, partition int32, offset int64) (int64, error)
	// Commit publishes offsets for lag tools.
	Commit(context.Context, map[int32]int64) error
}

// Fatal marks an error that stops the worker.
type Fatal struct{ Err error }

func (f Fatal) Error() string { return f.Err.Error() }

// The causes of problems. Package kafka describes them.
var (
	ErrRecreated = errors.New("the topic was recreated")
	ErrTruncated = errors.New("the partition has lost records that the job has passed")
	ErrRemoved   = errors.New("retention has removed records that the job has not read")
	ErrLost      = errors.New("a recovery has lost the position of some key groups")
	ErrFunction  = errors.New("the function has failed")
)

// Problem is why a worker cannot go on in a partition.
type Problem struct {
	Topic     string
	Partition int32
	// Offset is that of the record, or the one at which the job wanted to continue.
	Offset int64
	// Key and Value are those of a record that cannot be used.
	Key, Value []byte
	Cause      error
	Remedy     string
}

func (p *Problem) Error() string {
	return fmt.Sprintf("topic %s, partition %d, offset %d: %v; %s", p.Topic, p.Partition, p.Offset, p.Cause, p.Remedy)
}

func (p *Problem) Unwrap() error { return p.Cause }

// Package txn runs a consumer's functions as optimistic transactions. It fetches their reads together, shows them
// their own writes, and collects those with the conditions under which they are right.
//
// It must not know partitions, offsets or Kafka.
//
// Concurrency: a Runner and its batches belong to one goroutine. Each key's functions run in a coroutine, which
// gives way when it has to wait for a read.
//
// Invariants:
//
//	TN1  The functions of one key run one after the other, in the order in which they were added.
//	TN2  If a key's conditions hold, each of its reads returned what the store has after the writes before it.
package txn

import (
	"context"
	"slices"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// Task is one run of a function.
type Task struct {
	Run func(context.Context) error
	// TimeMs is the event time of its writes, if it has one.
	TimeMs *uint64
	// Partition is stored with the timers that it sets.
	Partition uint32
	// Timer is consumed with its writes, from the set Timers. It is nil for a record.
	Timer  *pb.Timer
	Timers uint32

	// Err is why the function has failed.
	Err error
	// Postponed says that it did not run, because an earlier task has set or deleted a timer at or before its own.
	Postponed bool

	next *Task
}

// Key is what the tasks of a batch do to one key.
type Key struct {
	Group         keygroup.Group
	Mutations     []*pb.Mutation
	Preconditions []*pb.Precondition

	bytes       []byte
	first, last *Task
	views       []*view
	failed      bool
}

// Batch is some tasks. The zero value has none.
type Batch struct {
	Keys  []*Key
	byKey map[string]*Key
}

// Add appends a task for an encoded key.
func (b *Batch) Add(key []byte, g keygroup.Group, t *Task) {
	if k := b.byKey[string(key)]; k != nil {
		k.last.next, k.last = t, t
		return
	}
	if b.byKey == nil {
		b.byKey = make(map[string]*Key, cap(b.Keys))
	}
	k := &Key{Group: g, bytes: key, first: t, last: t}
	b.Keys, b.byKey[string(key)] = append(b.Keys, k), k
}

// KeepFailedReads leaves of a batch that has ended with ErrTask only the conditions of the key that has failed.
func (b *Batch) KeepFailedReads() {
	k := b.Keys[slices.IndexFunc(b.Keys, func(k *Key) bool { return k.failed })]
	*b = Batch{Keys: []*Key{{Group: k.Group, Preconditions: k.Preconditions}}}
}

// SetsTimer reports whether the batch sets a timer of a set at or before a time.
func (b *Batch) SetsTimer(set uint32, byMs uint64) bool {
	return slices.ContainsFunc(b.Keys, func(k *Key) bool {
		return slices.ContainsFunc(k.Mutations, func(m *pb.Mutation) bool {
			return m.State == set && m.Op == pb.MutationOp_MUTATION_OP_TIMER_SET && m.GetTimeMs() <= byMs
		})
	})
}

// viewOf returns nil if the key, which may be nil, has not used a state.
func (k *Key) viewOf(state uint32) *view {
	for i := 0; k != nil && i < len(k.views); i++ {
		if k.views[i].ID == state {
			return k.views[i]
		}
	}
	return nil
}

// consume reports whether the task's timer is still the key's next one, and then deletes it.
func (k *Key) consume(t *Task) bool {
	if v := k.viewOf(t.Timers); v != nil && slices.ContainsFunc(v.writes, func(m *pb.Mutation) bool {
		return m.GetTimeMs() <= t.Timer.GetTimeMs()
	}) {
		return false
	}
	m := &pb.Mutation{State: t.Timers, Op: pb.MutationOp_MUTATION_OP_TIMER_CONSUME, Key: k.bytes,
		TimeMs: new(t.Timer.GetTimeMs()), Version: t.Timer.GetVersion()}
	if t.Timer.Namespace != nil {
		m.Namespace = &pb.Namespace{Value: t.Timer.Namespace}
	}
	k.Mutations = append(k.Mutations, m)
	return true
}

package keel

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

// JoinOptions say when a Joiner sends its records. They do not change the rows of a key.
type JoinOptions struct {
	// MaxRecords is 1,000 by default and at most 4,096. With 1, records are not batched.
	MaxRecords int
	// MaxBytes is 1 MiB by default and at most 4 MiB.
	MaxBytes int
	// MaxDelay is 10 ms by default.
	MaxDelay time.Duration
}

// JoinRefusedError reports a record that has too many partners. It had no effect, and the
// Joiner continues without it.
type JoinRefusedError struct {
	Key, Value any
	Err        error
}

func (e *JoinRefusedError) Error() string {
	return fmt.Sprintf("joining a record of key %q: %v", fmt.Sprint(e.Key), e.Err)
}

// Unwrap returns the cause, which is ErrTooLarge.
func (e *JoinRefusedError) Unwrap() error { return e.Err }

// Joiner batches records by key and delivers each row once. After any error, also one
// from emit, it continues where it stopped. One goroutine uses it at a time.
type Joiner[L, R any] struct {
	join    *Join[L, R]
	options JoinOptions
	emit    func(JoinRow[L, R]) error

	keys           []*joinKey
	byKey          map[joinKeyName]*joinKey
	records, bytes int
	due            time.Time
	// width is how many keys are sent at once.
	width int
}

type joinKeyName struct {
	key, namespace string
	void           bool
}

// joinKey has the waiting records of one key.
type joinKey struct {
	joinCell
	records []JoinRecord
	limit   int // of records under one ticket
	joinTicket
}

// joinTicket is the progress of the first n records of a key.
type joinTicket struct {
	ticket            []byte
	n, page, row      int
	joined, delivered bool
}

// Joiner returns a Joiner that calls emit from Add and Flush. Any number of them may
// share a join; a pair goes to the one whose record arrived later.
func (j *Join[L, R]) Joiner(o JoinOptions, emit func(JoinRow[L, R]) error) *Joiner[L, R] {
	o.MaxRecords = min(cmp.Or(o.MaxRecords, 1000), joinfmt.MaxRecords)
	o.MaxBytes = min(cmp.Or(o.MaxBytes, 1<<20), 4<<20)
	o.MaxDelay = cmp.Or(o.MaxDelay, 10*time.Millisecond)
	return &Joiner[L, R]{join: j, options: o, emit: emit, byKey: map[joinKeyName]*joinKey{}}
}

// Add takes a record, after a Flush if the batch is full or due. On an error the record
// was not taken.
func (j *Joiner[L, R]) Add(ctx context.Context, r JoinRecord) error {
	if t, ok := ctx.Value(eventTimeKey{}).(time.Time); ok && r.eventTimeMs == nil {
		r = r.At(t)
	}
	if r.state == nil || r.state.decl.ID != j.join.state.decl.ID {
		return invalid("record", "it is not of this join; make it with the join's Left or Right")
	}
	cl := r.state.cell(r.key)
	if err := cmp.Or(r.err, cl.err); err != nil {
		return err
	}
	if e := checkQuery(&keelstatepb.Query{Key: cl.key, Namespace: cl.namespace}); e != nil {
		return e
	}
	if j.records >= j.options.MaxRecords || j.bytes >= j.options.MaxBytes || !time.Now().Before(j.due) {
		if err := j.Flush(ctx); err != nil {
			return err
		}
		j.due = time.Now().Add(j.options.MaxDelay)
	}
	name := joinKeyName{string(cl.key), string(cl.namespace.GetValue()), cl.namespace == nil}
	k := j.byKey[name]
	if k == nil {
		k = &joinKey{joinCell: joinCell{state: r.state}, limit: joinfmt.MaxRecords}
		var err error
		if k.key, err = keygroup.Decode(cl.keyType, bytes.Clone(cl.key)); err != nil {
			return invalid("key", err.Error())
		}
		j.byKey[name], j.keys = k, append(j.keys, k)
		j.bytes += len(cl.key) + len(cl.namespace.GetValue())
	}
	r.encoded = bytes.Clone(r.encoded) // the caller may reuse its buffer
	k.records = append(k.records, r)
	j.records, j.bytes = j.records+1, j.bytes+len(r.encoded)
	return nil
}

// Due fires when the oldest record has waited for MaxDelay; call Flush then. It is nil
// while no record waits.
func (j *Joiner[L, R]) Due() <-chan time.Time {
	if len(j.keys) == 0 {
		return nil
	}
	return time.After(time.Until(j.due))
}

// Flush joins the waiting records and delivers their rows. Call it before a checkpoint
// and at the end of the input.
func (j *Joiner[L, R]) Flush(ctx context.Context) error {
	// Add has given each record its event time. It takes no more until this has succeeded.
	ctx = context.WithValue(atLeader(ctx), eventTimeKey{}, nil)
	j.due, j.width = time.Time{}, len(j.keys)
	for {
		if j.keys = slices.DeleteFunc(j.keys, func(k *joinKey) bool { return len(k.records) == 0 }); len(j.keys) == 0 {
			j.records, j.bytes = 0, 0
			clear(j.byKey)
			return nil
		}
		round := j.keys[:min(j.width, len(j.keys))]
		for _, step := range []func(context.Context, []*joinKey) error{j.send, j.deliver, j.acknowledge} {
			if err := step(ctx, round); err != nil {
				return err
			}
		}
	}
}

func keysWhere(keys []*joinKey, keep func(*joinKey) bool) []*joinKey {
	return slices.DeleteFunc(slices.Clone(keys), func(k *joinKey) bool { return !keep(k) })
}

// send may repeat a mutation whose outcome is unknown, because the ticket stays the same.
func (j *Joiner[L, R]) send(ctx context.Context, keys []*joinKey) error {
	keys = keysWhere(keys, func(k *joinKey) bool { return !k.joined })
	b := j.join.state.client.Batch()
	for _, k := range keys {
		if k.ticket == nil {
			k.ticket, k.n = make([]byte, joinfmt.TicketBytes), min(k.limit, len(k.records))
			_, _ = rand.Read(k.ticket) // never fails
		}
		m := k.state.mutation(k.key, keelstatepb.MutationOp_MUTATION_OP_JOIN, nil)
		m.pb.Value = k.ticket
		for _, r := range k.records[:k.n] {
			m.pb.Records, m.bytes = append(m.pb.Records, r.toWire(j.join.kind)), m.bytes+len(r.encoded)
		}
		b.Add(m)
	}
	result, err := b.Commit(ctx)
	if len(result.Parts) == 0 || errors.Is(err, ErrIncarnation) {
		return err
	}
	for _, part := range result.Parts {
		if part.Err != nil {
			if err := j.shrink(keys, part.Err); err != nil {
				return err
			}
			continue
		}
		for _, i := range part.Ordinals {
			keys[i].joined = true
		}
	}
	return nil
}

// shrink makes the next request smaller, or returns an error if that cannot help.
func (j *Joiner[L, R]) shrink(keys []*joinKey, e *Error) error {
	if !errors.Is(e, ErrTooLarge) || e.Ordinal < 0 || e.Ordinal >= len(keys) {
		return e
	}
	switch k := keys[e.Ordinal]; {
	case strings.HasSuffix(e.Field, joinfmt.FieldEntry):
		j.width = max(len(keys)/2, 1)
	case k.n > 1:
		k.limit, k.joinTicket = k.n/2, joinTicket{}
	default:
		refused := &JoinRefusedError{Key: k.key, Value: k.records[0].value, Err: e}
		k.records, k.joinTicket = k.records[1:], joinTicket{}
		return refused
	}
	return nil
}

func (j *Joiner[L, R]) deliver(ctx context.Context, keys []*joinKey) error {
	for {
		if keys = keysWhere(keys, func(k *joinKey) bool { return k.joined && !k.delivered }); len(keys) == 0 {
			return nil
		}
		reads, pages := j.join.state.client.ReadBatch(), make([]*Future[[]byte], len(keys))
		for i, k := range keys {
			pages[i] = k.state.Queue(reads, k.key, joinfmt.PageKey(k.ticket, k.page))
		}
		if err := reads.Do(ctx); err != nil {
			return err
		}
		for i, k := range keys {
			if err := j.deliverPage(k, pages[i]); err != nil {
				return err
			}
		}
	}
}

func (j *Joiner[L, R]) deliverPage(k *joinKey, page *Future[[]byte]) error {
	if page.err != nil {
		return page.err
	}
	if !page.item.Found {
		k.delivered = true
		return newError(ErrNotFound, OutcomeUnknown, fmt.Sprintf(
			"the rows of key %q were removed before they were delivered; do not clear or recover a join while a Joiner runs", fmt.Sprint(k.key)))
	}
	more, err := j.join.emitPage(k.joinCell, page.item.Value, &k.row, j.emit)
	if err == nil {
		k.page, k.row, k.delivered = k.page+1, 0, !more
	}
	return err
}

// acknowledge removes the delivered pages.
func (j *Joiner[L, R]) acknowledge(ctx context.Context, keys []*joinKey) error {
	keys = keysWhere(keys, func(k *joinKey) bool { return k.delivered })
	b := j.join.state.client.Batch()
	for _, k := range keys {
		pages := make([][]byte, k.page)
		for i := range pages {
			pages[i] = joinfmt.PageKey(k.ticket, i)
		}
		b.Add(k.state.RemoveOp(k.key, pages...))
	}
	if _, err := b.Commit(ctx); err != nil {
		return err
	}
	for _, k := range keys {
		k.records, k.joinTicket = k.records[k.n:], joinTicket{}
	}
	return nil
}

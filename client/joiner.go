package keel

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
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
// from emit, it continues where it stopped. If you rewind your source after
// ErrIncarnation, make a new one. One goroutine uses it at a time.
type Joiner[L, R any] struct {
	join    *Join[L, R]
	options JoinOptions
	emit    func(JoinRow[L, R]) error

	buffer         *joinBuffer
	byKey          map[joinKeyName]*joinKey
	records, bytes int
	due            time.Time
	// told is the last era whose end this Joiner has reported.
	told *era
}

type joinKeyName struct {
	key, namespace string
	void           bool
}

// Joiner returns a Joiner that calls emit from Add and Flush. Any number of them may
// share a join; a pair goes to the one whose record arrived later.
func (j *Join[L, R]) Joiner(o JoinOptions, emit func(JoinRow[L, R]) error) *Joiner[L, R] {
	o.MaxRecords = min(cmp.Or(o.MaxRecords, 1000), joinfmt.MaxRecords)
	o.MaxBytes = min(cmp.Or(o.MaxBytes, 1<<20), 4<<20)
	o.MaxDelay = cmp.Or(o.MaxDelay, 10*time.Millisecond)
	return &Joiner[L, R]{join: j, options: o, emit: emit, buffer: j.newBuffer(), byKey: map[joinKeyName]*joinKey{}}
}

func (j *Join[L, R]) newBuffer() *joinBuffer {
	return &joinBuffer{state: j.state, kind: j.kind, reencode: [2]reencoder{reencoderOf(j.left), reencoderOf(j.right)}, turn: make(chan struct{}, 1)}
}

// checked returns the record with the context's event time, and its cell.
func (j *Join[L, R]) checked(ctx context.Context, r JoinRecord) (JoinRecord, cell, error) {
	if t, ok := ctx.Value(eventTimeKey{}).(time.Time); ok && r.eventTimeMs == nil {
		r = r.At(t)
	}
	if r.state == nil || r.state.decl.ID != j.state.decl.ID {
		return r, cell{}, invalid("record", "it is not of this join; make it with the join's Left or Right")
	}
	cl := r.state.cell(r.key)
	if err := cmp.Or(r.err, cl.err); err != nil {
		return r, cl, err
	}
	if e := checkQuery(&keelstatepb.Query{Key: cl.key, Namespace: cl.namespace}); e != nil {
		return r, cl, e
	}
	return r, cl, nil
}

// Add takes a record, after a Flush if the batch is full or due. On an error the record
// was not taken.
func (j *Joiner[L, R]) Add(ctx context.Context, r JoinRecord) error {
	r, cl, err := j.join.checked(ctx, r)
	if err != nil {
		return err
	}
	if j.records >= j.options.MaxRecords || j.bytes >= j.options.MaxBytes || !time.Now().Before(j.due) {
		if err := j.Flush(ctx); err != nil {
			return err
		}
		j.due = time.Now().Add(j.options.MaxDelay)
	}
	if err := j.buffer.lock(ctx); err != nil {
		return err
	}
	defer j.buffer.unlock()
	name := joinKeyName{string(cl.key), string(cl.namespace.GetValue()), cl.namespace == nil}
	k := j.byKey[name]
	if k == nil {
		k = &joinKey{joinCell: joinCell{state: r.state}, name: name, limit: joinfmt.MaxRecords}
		if k.key, err = keygroup.Decode(cl.keyType, bytes.Clone(cl.key)); err != nil {
			return invalid("key", err.Error())
		}
		j.byKey[name], j.buffer.keys = k, append(j.buffer.keys, k)
		j.bytes += len(cl.key) + len(cl.namespace.GetValue())
	}
	r.encoded = bytes.Clone(r.encoded) // the caller may reuse its buffer
	k.records = append(k.records, r)
	j.records, j.bytes = j.records+1, j.bytes+len(r.encoded)
	j.buffer.holdWatermarks()
	return nil
}

// Due fires when the oldest record has waited for MaxDelay; call Flush then. It is nil
// while no record waits.
func (j *Joiner[L, R]) Due() <-chan time.Time {
	if len(j.byKey) == 0 {
		return nil
	}
	return time.After(time.Until(j.due))
}

// Flush joins the waiting records and delivers their rows. Call it before a checkpoint
// and at the end of the input.
func (j *Joiner[L, R]) Flush(ctx context.Context) (err error) {
	ctx = context.WithValue(atLeader(ctx), eventTimeKey{}, nil)
	j.due = time.Time{} // Add takes no more records until this has succeeded
	during := j.join.state.client.era.Load()
	for first, more := true, true; more && err == nil; first = false {
		var round []*joinTicket
		if round, more, err = j.nextRound(ctx, first); err == nil {
			err = j.deliver(ctx, round)
		}
		if err == nil {
			err = j.acknowledge(ctx, round)
		}
	}
	if errors.Is(err, ErrIncarnation) && during != j.join.state.client.era.Load() {
		j.told = during
	}
	return err
}

// nextRound sends what it must, and returns the oldest ticket of some keys.
func (j *Joiner[L, R]) nextRound(ctx context.Context, first bool) (round []*joinTicket, more bool, err error) {
	b := j.buffer
	if err := b.lock(ctx); err != nil {
		return nil, false, err
	}
	defer b.unlock()
	if len(b.refused) > 0 {
		err, b.refused = b.refused[0], b.refused[1:]
		return nil, false, err
	}
	if b.keys = slices.DeleteFunc(b.keys, func(k *joinKey) bool { return len(k.records)+len(k.joined) == 0 }); len(b.keys) == 0 {
		j.records, j.bytes = 0, 0
		clear(j.byKey)
		b.state.client.joinBuffers.Delete(b)
		return nil, false, nil
	}
	if first {
		b.width = len(b.keys)
	}
	keys := b.keys[:min(b.width, len(b.keys))]
	if unsent := where(keys, func(k *joinKey) bool { return len(k.joined) == 0 }); len(unsent) > 0 {
		if err := b.send(ctx, unsent); err != nil || len(b.refused) > 0 {
			return nil, true, err
		}
	}
	for _, k := range keys {
		if len(k.joined) > 0 {
			round = append(round, k.joined[0])
		}
	}
	return round, true, nil
}

func (j *Joiner[L, R]) deliver(ctx context.Context, round []*joinTicket) error {
	for {
		if round = where(round, func(t *joinTicket) bool { return !t.delivered }); len(round) == 0 {
			return nil
		}
		reads, pages := j.join.state.client.ReadBatch(), make([]*Future[[]byte], len(round))
		for i, t := range round {
			pages[i] = t.of.state.Queue(reads, t.of.key, joinfmt.PageKey(t.ticket, t.page))
		}
		if err := reads.Do(ctx); err != nil {
			return err
		}
		for i, t := range round {
			if err := j.deliverPage(t, pages[i]); err != nil {
				return err
			}
		}
	}
}

func (j *Joiner[L, R]) deliverPage(t *joinTicket, page *Future[[]byte]) error {
	if page.err != nil {
		return page.err
	}
	if !page.item.Found {
		t.delivered = true
		return j.lostRows(t, page.item.Token.Incarnation)
	}
	more, err := j.join.emitPage(t.of.joinCell, page.item.Value, &t.row, j.emit)
	if err == nil {
		t.page, t.row, t.delivered = t.page+1, 0, !more
	}
	return err
}

// lostRows explains why a read in an incarnation found no rows under a ticket.
func (j *Joiner[L, R]) lostRows(t *joinTicket, incarnation uint64) error {
	switch {
	case incarnation == t.incarnation:
		return newError(ErrNotFound, OutcomeUnknown, fmt.Sprintf(
			"the rows of key %q were removed before they were delivered; do not clear or recover a join while a Joiner runs", fmt.Sprint(t.of.key)))
	case j.told == t.era:
		return nil
	}
	err := undoneError(incarnation)
	j.told = t.era
	j.join.state.client.report(t.era, err)
	return err
}

// acknowledge removes the delivered pages.
func (j *Joiner[L, R]) acknowledge(ctx context.Context, round []*joinTicket) error {
	if len(round) == 0 {
		return nil
	}
	b := j.join.state.client.Batch()
	for _, t := range round {
		pages := make([][]byte, t.page)
		for i := range pages {
			pages[i] = joinfmt.PageKey(t.ticket, i)
		}
		b.Add(t.of.state.RemoveOp(t.of.key, pages...))
	}
	if _, err := b.Commit(ctx); err != nil {
		return err
	}
	if err := j.buffer.lock(ctx); err != nil {
		return err
	}
	defer j.buffer.unlock()
	for _, t := range round {
		t.of.joined = t.of.joined[1:]
	}
	return nil
}

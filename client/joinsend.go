package keel

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// maxJoinLookups is how many keys' stored records are read at once.
const maxJoinLookups = 16

// joinBuffer has the records of a Joiner until they are joined. A watermark sends them
// too, maybe from another goroutine, so that it cannot overtake them.
type joinBuffer struct {
	state    *Map[[]byte, []byte]
	kind     JoinKind
	reencode [2]reencoder // left, right
	recent   recentReads

	// turn holds one token for who owns the rest. It is never held while a row is emitted.
	turn    chan struct{}
	keys    []*joinKey
	width   int // how many keys are sent at once
	refused []*JoinRefusedError
}

// joinKey has the waiting records of one key.
type joinKey struct {
	joinCell
	name    joinKeyName
	records []JoinRecord
	limit   int // of records under one ticket
	// ticket is that of the first n records, once they may have been sent.
	ticket []byte
	n      int
	// wire is what is sent for them, or nil while the key's stored records must be read
	// first. checked says that it has retractions that must match.
	wire    []*keelstatepb.JoinRecord
	checked bool
	// joined have rows to deliver, oldest first.
	joined []*joinTicket
}

// joinTicket is the progress of delivering the rows of one mutation.
type joinTicket struct {
	of          *joinKey
	ticket      []byte
	era         *era
	incarnation uint64
	page, row   int
	delivered   bool
}

func (b *joinBuffer) lock(ctx context.Context) error {
	select {
	case b.turn <- struct{}{}:
		return nil
	default:
	}
	select {
	case b.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return deadlineError(ctx.Err(), OutcomeNotApplied)
	}
}

func (b *joinBuffer) unlock() { <-b.turn }

// holdWatermarks makes the client's watermarks send the waiting records first.
func (b *joinBuffer) holdWatermarks() {
	if t := b.state.decl.TTL; t != nil && t.EventTime {
		if _, held := b.state.client.joinBuffers.Load(b); !held {
			b.state.client.joinBuffers.Store(b, nil)
		}
	}
}

// sendWaitingRecords joins what the client's Joiners hold for the keyspace. The rows are
// stored, and wait for each Joiner's next Flush.
func (k *Keyspace) sendWaitingRecords(ctx context.Context) error {
	for key := range k.client.joinBuffers.Range {
		if b, ok := key.(*joinBuffer); ok && b.state.decl.Keyspace == k.name {
			if err := b.sendAll(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *joinBuffer) sendAll(ctx context.Context) error {
	if err := b.lock(ctx); err != nil {
		return err
	}
	defer b.unlock()
	for b.width = len(b.keys); ; {
		keys := where(b.keys, func(k *joinKey) bool { return len(k.records) > 0 })
		if len(keys) == 0 {
			b.state.client.joinBuffers.Delete(b)
			return nil
		}
		switch err := b.send(ctx, keys[:min(b.width, len(keys))]); {
		case errors.Is(err, ErrUndeclared): // the join was dropped, which only its Joiner needs to hear
			b.state.client.joinBuffers.Delete(b)
			return nil
		case err != nil:
			return err
		}
	}
}

func where[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

// send may repeat a mutation whose outcome is unknown, because the ticket stays the same.
func (b *joinBuffer) send(ctx context.Context, keys []*joinKey) error {
	// Add has given each record its event time.
	ctx = context.WithValue(atLeader(ctx), eventTimeKey{}, nil)
	c := b.state.client
	during, batch := c.era.Load(), c.Batch()
	if err := b.issueTickets(ctx, keys); err != nil {
		return err
	}
	for _, k := range keys {
		m := k.state.mutation(k.key, keelstatepb.MutationOp_MUTATION_OP_JOIN, nil)
		if k.checked {
			m.pb.Op = keelstatepb.MutationOp_MUTATION_OP_JOIN_CHECKED
		}
		m.pb.Value, m.pb.Records = k.ticket, k.wire
		for _, r := range k.wire {
			m.bytes += len(r.Value)
		}
		batch.Add(m)
	}
	result, err := batch.Commit(ctx)
	if len(result.Parts) == 0 {
		return b.shrinkRequest(keys, err)
	}
	var failure error
	for _, part := range result.Parts {
		if part.Err != nil {
			if !giveUpGuesses(keys, part) && failure == nil {
				failure = b.shrink(keys, part.Err)
			}
			continue
		}
		for _, i := range part.Ordinals {
			k := keys[i]
			k.joined = append(k.joined, &joinTicket{of: k, ticket: k.ticket, era: during, incarnation: part.Token.Incarnation})
			k.records, k.ticket, k.wire = k.records[k.n:], nil, nil
		}
	}
	if errors.Is(err, ErrIncarnation) {
		return err
	}
	return failure
}

// issueTickets decides what the next mutation of each key holds.
func (b *joinBuffer) issueTickets(ctx context.Context, keys []*joinKey) error {
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(maxJoinLookups)
	for _, k := range keys {
		switch {
		case k.ticket == nil:
			k.n, k.ticket = min(k.limit, len(k.records)), make([]byte, joinfmt.TicketBytes)
			_, _ = rand.Read(k.ticket) // never fails
			b.guessRetractions(k)
		case k.wire == nil:
			lookups.Go(func() error { return b.matchRetractions(ctx, k) })
		}
	}
	return lookups.Wait()
}

// shrinkRequest handles a batch that was not sent. Stored records may be larger than the
// retractions that were measured.
func (b *joinBuffer) shrinkRequest(keys []*joinKey, err error) error {
	switch {
	case !errors.Is(err, ErrTooLarge), len(keys) == 1 && keys[0].n == 1:
		return err
	case len(keys) > 1:
		b.width = len(keys) / 2
	default:
		keys[0].limit, keys[0].ticket = keys[0].n/2, nil
	}
	return nil
}

// shrink makes the next request smaller, or returns an error if that cannot help.
func (b *joinBuffer) shrink(keys []*joinKey, e *Error) error {
	if !errors.Is(e, ErrTooLarge) || e.Ordinal < 0 || e.Ordinal >= len(keys) {
		return e
	}
	switch k := keys[e.Ordinal]; {
	case strings.HasSuffix(e.Field, joinfmt.FieldEntry):
		b.width = max(len(keys)/2, 1)
	case k.n > 1:
		k.limit, k.ticket = k.n/2, nil
	default:
		b.refused = append(b.refused, &JoinRefusedError{Key: k.key, Value: k.records[0].value, Err: e})
		k.records, k.ticket = k.records[1:], nil
	}
	return nil
}

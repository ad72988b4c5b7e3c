package keel

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// The writes of user functions and joins as parts of a caller's batch, which may have a position.

// PrepareAdd reads the accumulator, after the client's earlier writes to it, and returns the
// mutation that folds the elements in. Commit it with the condition. After ErrPrecondition another
// write has come between; prepare it again. Put all elements of a key into one call per batch;
// a batch with two is refused. Leave out the elements of records for which Owner.Has is true.
func (a *AggregatingFunc[In, Acc, Out]) PrepareAdd(ctx context.Context, key any, element In, more ...In) (Mutation, Precondition, error) {
	if t := a.decl.TTL; t != nil && t.ReturnExpired {
		return Mutation{}, Precondition{}, NewError(ErrUnsupported, OutcomeNotApplied, "ttl",
			"reads of this state return expired accumulators, which a write would not find; use a TTL that hides them")
	}
	target := a.target()
	read, err := a.readSettled(atLeader(ctx), key)
	if err != nil {
		return Mutation{}, Precondition{}, err
	}
	acc, unchanged := read.Value, target.IfVersion(key, read.Version)
	if read.Found {
		acc = a.f.Add(acc, element)
	} else if acc, err = a.first(element); err == nil {
		unchanged = target.IfAbsent(key)
	}
	for i := 0; i < len(more) && err == nil; i++ {
		acc = a.f.Add(acc, more[i])
	}
	write := target.SetOp(key, acc)
	write.prepared = true
	return write, unchanged, err
}

// checkPrepared refuses two results of PrepareAdd for one accumulator. Both were computed from
// the stored one, so the second would overwrite the elements of the first.
func checkPrepared(ms []Mutation) error {
	type accumulator struct {
		state          uint32
		key, namespace string
		void           bool
	}
	seen := map[accumulator]bool{}
	for i := range ms {
		m := &ms[i]
		if !m.prepared {
			continue
		}
		a := accumulator{m.state, string(m.key), string(m.namespace.GetValue()), m.namespace == nil}
		if seen[a] {
			e := invalid("batch", "it has two results of PrepareAdd for one key, and the second would overwrite "+
				"the first; give all elements of the key to one call")
			e.Ordinal = i
			return e
		}
		seen[a] = true
	}
	return nil
}

func (a *AggregatingFunc[In, Acc, Out]) readSettled(ctx context.Context, key any) (Item[Acc], error) {
	if err := a.settleKey(ctx, key); err != nil {
		return Item[Acc]{}, err
	}
	return a.target().Load(ctx, key)
}

func (h *handle) settleKey(ctx context.Context, key any) error {
	ctx, cancel := h.client.bounded(ctx)
	defer cancel()
	cl := h.cell(key)
	group, err := h.client.groupOf(ctx, &cl)
	if err != nil {
		return err
	}
	return h.client.settle(ctx, group)
}

// JoinWrite joins one record when its Op is committed. The rows are stored until Join.Deliver.
type JoinWrite struct {
	joinCell
	op     Mutation
	ticket []byte
}

// Op is the mutation. Commit it once.
func (w JoinWrite) Op() Mutation { return w.op }

// Prepare returns the write that joins a record, for a batch of the caller. For a retraction with
// a schema it first reads the key's records, so commit the key's earlier writes before.
func (j *Join[L, R]) Prepare(ctx context.Context, r JoinRecord) (JoinWrite, error) {
	r, _, err := j.checked(ctx, r)
	if err != nil {
		return JoinWrite{}, err
	}
	r.encoded = slices.Clone(r.encoded) // the caller may reuse its buffer
	k, b := &joinKey{joinCell: joinCell{r.state, r.key}, records: []JoinRecord{r}, n: 1}, j.newBuffer()
	if k.wire = b.toWire(k); r.retract && b.reencode[r.side()] != nil {
		if err = r.state.settleKey(ctx, r.key); err == nil {
			err = b.matchRetractions(atLeader(ctx), k)
		}
	}
	w := JoinWrite{joinCell: k.joinCell, op: r.state.mutation(r.key, keelstatepb.MutationOp_MUTATION_OP_JOIN, nil), ticket: make([]byte, joinfmt.TicketBytes)}
	_, _ = rand.Read(w.ticket) // never fails
	w.op.pb.Value, w.op.pb.Records = w.ticket, k.wire
	w.op.bytes += len(r.encoded)
	return w, err
}

// Deliver emits and then removes the rows of committed writes, in order. A write that was not
// applied has none. After an error call it again, which may repeat rows. The rows that a crashed
// worker has left come from RecoverGroups.
func (j *Join[L, R]) Deliver(ctx context.Context, emit func(JoinRow[L, R]) error, writes ...JoinWrite) error {
	ctx = atLeader(ctx)
	for part := range slices.Chunk(writes, maxReadQueries) {
		reads, first := j.state.client.ReadBatch(), make([]*Future[[]byte], len(part))
		for i, w := range part {
			if w.state == nil || w.state.decl.ID != j.state.decl.ID {
				return invalid(fmt.Sprintf("writes[%d]", i), "it is not of this join; make it with the join's Prepare")
			}
			first[i] = w.state.Queue(reads, w.key, joinfmt.PageKey(w.ticket, 0))
		}
		if err := reads.Do(ctx); err != nil {
			return err
		}
		delivered := j.state.client.Batch()
		var failed error
		for i := 0; i < len(part) && failed == nil; i++ {
			failed = j.deliverWrite(ctx, part[i], first[i].item, emit, delivered)
		}
		if _, err := delivered.Commit(ctx); failed != nil || err != nil {
			return errors.Join(failed, err)
		}
	}
	return nil
}

// deliverWrite adds the removal of the pages to a batch once all rows were emitted. It reports the
// rows that cannot be decoded after the others.
func (j *Join[L, R]) deliverWrite(ctx context.Context, w JoinWrite, page Item[[]byte], emit func(JoinRow[L, R]) error, delivered *Batch) error {
	var pages [][]byte
	var undecoded []error
	for next := 0; page.Found; {
		before := next
		more, err := j.emitPage(w.joinCell, page.Value, &next, emit)
		if next > before && errors.As(err, new(*JoinDecodeError)) {
			undecoded = append(undecoded, err)
			continue
		}
		if pages, page, next = append(pages, joinfmt.PageKey(w.ticket, len(pages))), (Item[[]byte]{}), 0; err == nil && more {
			page, err = w.state.Get(ctx, w.key, joinfmt.PageKey(w.ticket, len(pages)))
		}
		if err != nil {
			return err
		}
	}
	if len(pages) > 0 {
		delivered.Add(w.state.RemoveOp(w.key, pages...))
	}
	return errors.Join(undecoded...)
}

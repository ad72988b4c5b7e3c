package keel

import (
	"context"
	"fmt"
	"math"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// Distribution says how an operator list is shared out for a new parallelism.
type Distribution string

// The distributions.
const (
	// Split concatenates the subtasks' lists and cuts them into contiguous parts.
	Split Distribution = "split"
	// Union gives every subtask all elements. An element that several subtasks keep
	// counts once at the next redistribution.
	Union Distribution = "union"
)

// OperatorList is state that belongs to the parallel subtasks of an operator rather
// than to keys, such as source offsets. Writes are applied exactly once, and reads are
// linearizable.
type OperatorList[T any] struct {
	client      *Client
	state       *keelstatepb.NonKeyedState
	codec       Codec[T]
	parallelism int
	// generation is the list's when the handle was made; nil if the node names none.
	generation *uint64
}

// DeclareOperatorList declares an operator list or opens it. If the list has another
// parallelism, its elements are redistributed atomically, and all earlier handles
// get ErrConflict, also if their parallelism returns. With the same parallelism nothing
// moves, so every subtask may call it when it starts.
func DeclareOperatorList[T any](ctx context.Context, c *Client, name string, d Distribution, parallelism int, codec Codec[T]) (*OperatorList[T], error) {
	if d != Split && d != Union {
		return nil, invalid("distribution", fmt.Sprintf("use split or union, not %q", string(d)))
	}
	if err := checkCodecs(codec); err != nil {
		return nil, err
	}
	l := newOperatorList(c, name, d, parallelism, codec)
	if _, err := l.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_REDISTRIBUTE, 0, nil); err != nil {
		return nil, err
	}
	// The handle has read nothing yet, so it may take a generation that began meanwhile.
	info, err := c.findOperatorList(ctx, name)
	if err != nil {
		e := *asError(err)
		e.Outcome = OutcomeApplied
		return nil, &e
	}
	l.generation = info.Generation
	return l, nil
}

// OpenOperatorList opens an operator list that exists, with its current parallelism.
func OpenOperatorList[T any](ctx context.Context, c *Client, name string, codec Codec[T]) (*OperatorList[T], error) {
	if err := checkCodecs(codec); err != nil {
		return nil, err
	}
	info, err := c.findOperatorList(ctx, name)
	if err != nil {
		return nil, err
	}
	l := newOperatorList(c, name, Distribution(info.GetState().GetKind()), int(info.GetParallelism()), codec)
	l.generation = info.Generation
	return l, nil
}

func (c *Client) findOperatorList(ctx context.Context, name string) (*keelstatepb.NonKeyedInfo, error) {
	states, err := c.listNonKeyed(ctx, name, []ReadOption{Linearizable()})
	if err != nil {
		return nil, err
	}
	for _, i := range states {
		if i.GetState().GetName() == name && i.GetState().GetKind() != broadcastKind {
			return i, nil
		}
	}
	return nil, NewError(ErrUndeclared, OutcomeNotApplied, "name", fmt.Sprintf("there is no operator list %q; declare it with its parallelism first", name))
}

func newOperatorList[T any](c *Client, name string, d Distribution, parallelism int, codec Codec[T]) *OperatorList[T] {
	state := &keelstatepb.NonKeyedState{Name: name, Kind: string(d), ValueType: codec.Type().String()}
	return &OperatorList[T]{client: c, state: state, codec: codec, parallelism: parallelism}
}

// Parallelism is the number of subtasks, which are numbered from 0.
func (l *OperatorList[T]) Parallelism() int { return l.parallelism }

// Get returns the list of a subtask.
func (l *OperatorList[T]) Get(ctx context.Context, subtask int) ([]T, error) {
	return l.read(ctx, l.request(subtask))
}

func (l *OperatorList[T]) request(subtask int) *keelstatepb.GetOperatorElementsRequest {
	return &keelstatepb.GetOperatorElementsRequest{State: l.state, Parallelism: saturated(l.parallelism), Subtask: saturated(subtask), Generation: l.generation}
}

// All returns the elements that a redistribution would share out now.
func (l *OperatorList[T]) All(ctx context.Context) ([]T, error) {
	return l.read(ctx, &keelstatepb.GetOperatorElementsRequest{State: l.state, All: true})
}

// Add appends to the list of a subtask.
func (l *OperatorList[T]) Add(ctx context.Context, subtask int, elements ...T) (Revision, error) {
	return l.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_ADD, subtask, elements)
}

// Update replaces the list of a subtask.
func (l *OperatorList[T]) Update(ctx context.Context, subtask int, elements ...T) (Revision, error) {
	return l.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_REPLACE, subtask, elements)
}

// Clear empties the list of a subtask.
func (l *OperatorList[T]) Clear(ctx context.Context, subtask int) (Revision, error) {
	return l.Update(ctx, subtask)
}

// Drop removes the lists of all subtasks, and the declaration.
func (l *OperatorList[T]) Drop(ctx context.Context) (Revision, error) {
	return l.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_DROP, 0, nil)
}

// saturated keeps a number that does not fit out of range, for the cluster to refuse.
func saturated(n int) uint32 { return uint32(min(uint64(n), math.MaxUint32)) }

func (l *OperatorList[T]) write(ctx context.Context, op keelstatepb.NonKeyedOp, subtask int, elements []T) (Revision, error) {
	r := &keelstatepb.NonKeyedWriteRequest{State: l.state, Op: op, Parallelism: saturated(l.parallelism), Subtask: saturated(subtask), Generation: l.generation}
	for _, e := range elements {
		raw, err := encodeValue(l.codec, "elements", e)
		if err != nil {
			return Revision{}, err
		}
		r.Elements = append(r.Elements, raw)
	}
	if op == keelstatepb.NonKeyedOp_NON_KEYED_OP_REPLACE {
		if err := l.keepStoredBytes(ctx, subtask, r.Elements); err != nil {
			return Revision{}, err
		}
	}
	return l.client.writeNonKeyed(ctx, r)
}

// keepStoredBytes writes an unchanged element of a union list back as it is stored. The
// cluster recognizes it by its bytes, and would otherwise count it once per subtask.
func (l *OperatorList[T]) keepStoredBytes(ctx context.Context, subtask int, elements [][]byte) error {
	reencode := reencoderOf(l.codec)
	if reencode == nil || l.state.GetKind() != string(Union) || len(elements) == 0 {
		return nil
	}
	raw, err := l.readRaw(ctx, l.request(subtask))
	if err != nil {
		return err
	}
	stored := newStoredValues(reencode)
	for _, e := range raw {
		stored.add(e)
	}
	for i, e := range elements {
		elements[i] = stored.take(e)
	}
	return nil
}

func (l *OperatorList[T]) readRaw(ctx context.Context, r *keelstatepb.GetOperatorElementsRequest) (raw [][]byte, err error) {
	_, err = l.client.readNonKeyed(ctx, l.state.GetName(), func(ctx context.Context, api keelstatepb.NonKeyedClient) (*keelstatepb.NonKeyedPosition, error) {
		got, err := api.GetElements(ctx, r)
		raw = got.GetElements()
		return got.GetPosition(), err
	})
	return raw, err
}

func (l *OperatorList[T]) read(ctx context.Context, r *keelstatepb.GetOperatorElementsRequest) ([]T, error) {
	raw, err := l.readRaw(ctx, r)
	if err != nil {
		return nil, err
	}
	out := make([]T, len(raw))
	for i := range raw {
		if out[i], err = decodeValue(l.codec, raw[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

package keel

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// The two ends of a list. They need cluster version 4, and count only elements that have not expired.

func checkCount(n int) error {
	if n < 0 {
		return invalid("count", fmt.Sprintf("it is %d; use 0 or more elements", n))
	}
	return nil
}

func (l *List[T]) end(ctx context.Context, key any, n int, last bool) ([]T, error) {
	if n <= 0 {
		return nil, checkCount(n)
	}
	return collected(decoded(l.readRange(ctx, key, nil, last, n), func(e *keelstatepb.MapEntry) (T, error) { return decodeValue(l.codec, e.GetValue()) }))
}

// First returns the first n elements, or all if there are fewer.
func (l *List[T]) First(ctx context.Context, key any, n int) ([]T, error) {
	return l.end(ctx, key, n, false)
}

// Last returns the last n elements in the list's order, or all if there are fewer.
func (l *List[T]) Last(ctx context.Context, key any, n int) ([]T, error) {
	elements, err := l.end(ctx, key, n, true)
	slices.Reverse(elements)
	return elements, err
}

func (l *List[T]) trimOp(key any, op keelstatepb.MutationOp, n int) Mutation {
	m := l.mutation(key, op, checkCount(n))
	m.pb.Count = uint32(min(uint64(max(n, 0)), math.MaxUint32))
	return m
}

// DropFirstOp removes the first n elements, or all if there are fewer. n is at most 100,000.
func (l *List[T]) DropFirstOp(key any, n int) Mutation {
	return l.trimOp(key, keelstatepb.MutationOp_MUTATION_OP_LIST_DROP_FIRST, n)
}

// DropFirst is DropFirstOp as a call of its own.
func (l *List[T]) DropFirst(ctx context.Context, key any, n int) (Token, error) {
	return l.client.commit(ctx, l.DropFirstOp(key, n))
}

// KeepLastOp removes all but the last n elements. n is at most 100,000.
func (l *List[T]) KeepLastOp(key any, n int) Mutation {
	return l.trimOp(key, keelstatepb.MutationOp_MUTATION_OP_LIST_KEEP_LAST, n)
}

// KeepLast is KeepLastOp as a call of its own.
func (l *List[T]) KeepLast(ctx context.Context, key any, n int) (Token, error) {
	return l.client.commit(ctx, l.KeepLastOp(key, n))
}

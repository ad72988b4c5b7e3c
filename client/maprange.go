package keel

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// MapRange is some entries of one map, in the order of the user key's type. Each method
// returns a narrower copy. Bounds mean the same in both directions. It needs cluster version 4.
type MapRange[K, V any] struct {
	of  *Map[K, V]
	key any

	lower, upper, prefix []byte // nil where none is set
	afterLower, toUpper  bool
	reverse              bool
	limit                int
	err                  error
}

// Range starts with all entries of a key.
func (m *Map[K, V]) Range(key any) MapRange[K, V] { return MapRange[K, V]{of: m, key: key} }

func (r *MapRange[K, V]) encode(field string, userKey K) []byte {
	b, err := encodeValue(r.of.keys, field, userKey)
	if r.err == nil {
		r.err = err
	}
	return b
}

// From sets the lower bound, which is included.
func (r MapRange[K, V]) From(userKey K) MapRange[K, V] {
	r.lower, r.afterLower = r.encode("from", userKey), false
	return r
}

// After sets the lower bound, which is left out.
func (r MapRange[K, V]) After(userKey K) MapRange[K, V] {
	r.lower, r.afterLower = r.encode("after", userKey), true
	return r
}

// Before sets the upper bound, which is left out.
func (r MapRange[K, V]) Before(userKey K) MapRange[K, V] {
	r.upper, r.toUpper = r.encode("before", userKey), false
	return r
}

// Through sets the upper bound, which is included.
func (r MapRange[K, V]) Through(userKey K) MapRange[K, V] {
	r.upper, r.toUpper = r.encode("through", userKey), true
	return r
}

// Prefix keeps the strings or bytes that start with prefix, or the tuples whose first fields
// are those of a shorter Tuple.
func (r MapRange[K, V]) Prefix(prefix K) MapRange[K, V] {
	t := r.of.keys.Type()
	fields, short := any(prefix).(Tuple)
	var err error
	switch short = short && t.IsTuple() && len(fields) < t.NumFields(); {
	case short:
		r.prefix, err = tuplePrefix(t, fields)
	case t == keygroup.String || t == keygroup.Bytes || t.IsTuple():
		r.prefix = r.encode("prefix", prefix)
	default:
		err = invalid("prefix", fmt.Sprintf("user keys of type %s have no prefix; use bounds", t))
	}
	if r.err == nil {
		r.err = err
	}
	return r
}

func tuplePrefix(t Type, fields Tuple) ([]byte, error) {
	if len(fields) == 0 {
		return nil, nil
	}
	types := make([]Type, len(fields))
	for i := range types {
		types[i] = t.Field(i)
	}
	codec, err := TupleOf(types...)
	if err != nil {
		return nil, err
	}
	return encodeValue(codec, "prefix", fields)
}

// Reverse reads from the highest user key down.
func (r MapRange[K, V]) Reverse() MapRange[K, V] {
	r.reverse = true
	return r
}

// Limit reads at most n entries, from 1.
func (r MapRange[K, V]) Limit(n int) MapRange[K, V] {
	if r.limit = n; n < 1 && r.err == nil {
		r.err = invalid("limit", fmt.Sprintf("it is %d; use at least 1, or set none", n))
	}
	return r
}

func (r MapRange[K, V]) toWire() (*keelstatepb.KeyRange, error) {
	if r.err != nil {
		return nil, r.err
	}
	if r.upper != nil && bytes.Compare(r.lower, r.upper) > 0 {
		return nil, invalid("key_range", "the lower bound is above the upper one; swap them, also for a read in reverse")
	}
	w := &keelstatepb.KeyRange{Lower: r.lower, Upper: r.upper, Prefix: r.prefix}
	if r.toUpper {
		w.Upper = append(bytes.Clone(r.upper), 0)
	}
	if r.afterLower && (w.Upper == nil || !bytes.Equal(r.lower, w.Upper)) { // else it is empty already
		w.Lower = append(bytes.Clone(r.lower), 0)
	}
	if n := max(len(r.lower), len(r.upper), len(r.prefix)); n > maxNameBytes {
		return nil, tooLarge("key_range", fmt.Sprintf("a bound has %d bytes, at most %d", n, maxNameBytes))
	}
	return w, nil
}

// Entries iterates over the entries, from one instant, as Map.Entries does.
func (r MapRange[K, V]) Entries(ctx context.Context) iter.Seq2[Entry[K, V], error] {
	w, err := r.toWire()
	if err != nil {
		return func(yield func(Entry[K, V], error) bool) { yield(Entry[K, V]{}, err) }
	}
	return decoded(r.of.readRange(ctx, r.key, w, r.reverse, r.limit), func(e *keelstatepb.MapEntry) (Entry[K, V], error) { return r.of.entry(e, false) })
}

// Get returns the entries.
func (r MapRange[K, V]) Get(ctx context.Context) ([]Entry[K, V], error) {
	return collected(r.Entries(ctx))
}

// RemoveOp removes the entries. It takes about as long for any number of them.
func (r MapRange[K, V]) RemoveOp() Mutation {
	w, err := r.toWire()
	if err == nil && r.limit != 0 {
		err = invalid("limit", "a removal has no limit; read the entries and remove them up to the last one's user key")
	}
	m := r.of.mutation(r.key, keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE, err)
	m.pb.KeyRange = w
	m.bytes += len(w.GetLower()) + len(w.GetUpper()) + 2*len(w.GetPrefix())
	return m
}

// Remove is RemoveOp as a call of its own.
func (r MapRange[K, V]) Remove(ctx context.Context) (Token, error) {
	return r.of.client.commit(ctx, r.RemoveOp())
}

// readRange reads one page, and scans if the range has more, so that all is of one instant. A
// list's elements come as entries without a user key.
func (h *handle) readRange(ctx context.Context, key any, w *keelstatepb.KeyRange, reverse bool, limit int) iter.Seq2[*keelstatepb.MapEntry, error] {
	return func(yield func(*keelstatepb.MapEntry, error) bool) {
		const mostInOnePage = 10_000
		c, cl := h.client, h.cell(key)
		q := h.query(&cl, keelstatepb.QueryKind_QUERY_KIND_RANGE)
		q.KeyRange, q.Reverse, q.Limit = w, reverse, uint32(min(limit, mostInOnePage))
		a, _, err := c.ask(ctx, &cl, q)
		if err != nil {
			yield(nil, err)
			return
		}
		page := entriesOf(a)
		if len(a.GetNext()) == 0 || len(page) == limit {
			for i := 0; i < len(page) && yield(page[i], nil); i++ {
			}
			return
		}
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		group, _ := c.groupOf(context.WithoutCancel(ctx), &cl) // the query has checked it
		scan := &keelstatepb.ScanRequest{State: cl.state, FilterKey: true, Key: cl.key, FilterNamespace: true, Namespace: cl.namespace,
			KeyRange: w, Reverse: reverse, Limit: uint64(limit)}
		for it, err := range c.scanGroups(ctx, scan, group) {
			if !yield(it.GetEntry(), err) {
				return
			}
		}
	}
}

func entriesOf(a *keelstatepb.Answer) []*keelstatepb.MapEntry {
	page := a.GetEntries()
	for _, e := range a.GetElements() {
		page = append(page, &keelstatepb.MapEntry{Value: e})
	}
	return page
}

// decoded converts the items of a sequence. It ends after the first error.
func decoded[From, To any](items iter.Seq2[From, error], decode func(From) (To, error)) iter.Seq2[To, error] {
	return func(yield func(To, error) bool) {
		for item, err := range items {
			var to To
			if err == nil {
				to, err = decode(item)
			}
			if !yield(to, err) || err != nil {
				return
			}
		}
	}
}

func collected[T any](items iter.Seq2[T, error]) (all []T, _ error) {
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

package keel

import (
	"context"
	"fmt"
	"slices"
)

// ClientFunction is the Function of a state that is folded by a function in the client.
// The state's value type is that of the accumulator.
const ClientFunction = "client"

// Aggregator is a user function of an Aggregating state. Its functions may run several
// times for one call and concurrently for different keys, so they must have no side
// effects. They may change and return their first argument, but must not change an
// element, also not after storing it in an accumulator.
type Aggregator[In, Acc, Out any] struct {
	// New returns an empty accumulator. If it is nil, that is the zero value.
	New func() Acc
	// Add folds an element in.
	Add func(acc Acc, element In) Acc
	// Merge combines two accumulators. Only MergeNamespaces needs it.
	Merge func(a, b Acc) Acc
	// Result is what Get returns.
	Result func(acc Acc) Out
}

// AggregatingFunc is an Aggregating state with a user function. Each write reads the
// accumulator and replaces it if it has not changed, so it takes effect exactly once.
// After an error with an unknown outcome it has taken effect at most once.
type AggregatingFunc[In, Acc, Out any] struct {
	handle
	codec Codec[Acc]
	f     Aggregator[In, Acc, Out]
	first func(In) (Acc, error) // the accumulator of one element
	turns *keyTurns
}

// ReducingFunc is a Reducing state with a user function.
type ReducingFunc[T any] = AggregatingFunc[T, T, T]

// DeclareReducingFunc declares or opens a Reducing state with a user function. The first
// element is stored as it is. The rules of Aggregator apply to reduce.
func DeclareReducingFunc[T any](ctx context.Context, k *Keyspace, name string, codec Codec[T], reduce func(old, element T) T) (*ReducingFunc[T], error) {
	if reduce == nil {
		return nil, invalid("function", "give a reduce function")
	}
	f := Aggregator[T, T, T]{Add: reduce, Merge: reduce, Result: func(v T) T { return v }}
	// A copy, because reduce may change it and a retry needs the element again.
	return declareFunc(ctx, k, name, KindReducing, codec, f, func(element T) (T, error) {
		b, err := encodeValue(codec, "elements[0]", element)
		if err != nil {
			return element, err
		}
		return decodeValue(codec, b)
	})
}

// DeclareAggregatingFunc declares or opens an Aggregating state with a user function.
// Only accumulators are stored, so elements and results need no codec.
func DeclareAggregatingFunc[In, Acc, Out any](ctx context.Context, k *Keyspace, name string, codec Codec[Acc], f Aggregator[In, Acc, Out]) (*AggregatingFunc[In, Acc, Out], error) {
	if f.Add == nil || f.Result == nil {
		return nil, invalid("function", "set Add and Result of the Aggregator")
	}
	return declareFunc(ctx, k, name, KindAggregating, codec, f, func(element In) (acc Acc, _ error) {
		if f.New != nil {
			acc = f.New()
		}
		return f.Add(acc, element), nil
	})
}

func declareFunc[In, Acc, Out any](ctx context.Context, k *Keyspace, name string, kind Kind, codec Codec[Acc],
	f Aggregator[In, Acc, Out], first func(In) (Acc, error)) (*AggregatingFunc[In, Acc, Out], error) {
	h, err := k.declare(ctx, Declaration{Name: name, Kind: kind, ValueType: codec.Type(), Function: ClientFunction}, codec)
	if err != nil {
		return nil, err
	}
	return &AggregatingFunc[In, Acc, Out]{*h, codec, f, first, &keyTurns{keys: map[string]*keyTurn{}}}, nil
}

// In returns the handle for a namespace. The empty one is not the void one.
func (a *AggregatingFunc[In, Acc, Out]) In(namespace string) *AggregatingFunc[In, Acc, Out] {
	out := *a
	out.handle = *a.in([]byte(namespace))
	return &out
}

// Get returns the result; found is false if nothing was added.
func (a *AggregatingFunc[In, Acc, Out]) Get(ctx context.Context, key any) (result Out, found bool, err error) {
	it, err := a.Load(ctx, key)
	return it.Value, it.Found, err
}

// Load is Get with version and token.
func (a *AggregatingFunc[In, Acc, Out]) Load(ctx context.Context, key any) (Item[Out], error) {
	it, err := a.target().Load(ctx, key)
	if err != nil || !it.Found {
		return Item[Out]{Token: it.Token}, err
	}
	return Item[Out]{Value: a.f.Result(it.Value), Found: true, Version: it.Version, Token: it.Token}, nil
}

// target is the accumulator in the handle's namespace.
func (a *AggregatingFunc[In, Acc, Out]) target() *Value[Acc] { return &Value[Acc]{a.handle, a.codec} }

// Add folds an element in.
func (a *AggregatingFunc[In, Acc, Out]) Add(ctx context.Context, key any, element In) (Token, error) {
	return a.AddAll(ctx, key, element)
}

// AddAll folds elements in, in order, with one write. None does nothing and returns the
// zero token.
func (a *AggregatingFunc[In, Acc, Out]) AddAll(ctx context.Context, key any, elements ...In) (Token, error) {
	if len(elements) == 0 {
		return Token{}, a.cell(key).err
	}
	target := a.target()
	return updateAccumulators(ctx, a.turns, key, []*Value[Acc]{target}, func(read []accumulator[Acc]) (_ []Mutation, err error) {
		acc, rest := read[0].Value, elements
		if !read[0].Found {
			if acc, err = a.first(elements[0]); err != nil {
				return nil, err
			}
			rest = elements[1:]
		}
		for _, e := range rest {
			acc = a.f.Add(acc, e)
		}
		return []Mutation{target.SetOp(key, acc)}, nil
	})
}

// MergeNamespaces merges the sources left to right, stores Merge(sources, target) in this
// namespace and removes the sources, atomically. It takes fewer than 1,000 sources.
func (a *AggregatingFunc[In, Acc, Out]) MergeNamespaces(ctx context.Context, key any, sources ...Namespace) (Token, error) {
	if a.f.Merge == nil {
		return Token{}, invalid("function", "set Merge of the Aggregator to merge namespaces")
	}
	if len(sources) >= maxReadQueries {
		return Token{}, tooLarge("sources", fmt.Sprintf("%d namespaces, at most %d; merge in steps", len(sources), maxReadQueries-1))
	}
	var cells []*Value[Acc]
	for i, s := range sources {
		if s.equal(namespaceOf(a.namespace)) {
			return Token{}, invalid(fmt.Sprintf("sources[%d]", i), "the target cannot be among the sources")
		}
		if !slices.ContainsFunc(sources[:i], s.equal) {
			source := a.target()
			source.namespace = s.toWire()
			cells = append(cells, source)
		}
	}
	cells = append(cells, a.target())
	return updateAccumulators(ctx, a.turns, key, cells, func(read []accumulator[Acc]) ([]Mutation, error) {
		return a.mergeOps(key, cells, read), nil
	})
}

// mergeOps merges all cells into the last.
func (a *AggregatingFunc[In, Acc, Out]) mergeOps(key any, cells []*Value[Acc], read []accumulator[Acc]) (ops []Mutation) {
	var merged accumulator[Acc]
	last := len(cells) - 1
	for i, source := range read[:last] {
		if !source.Found {
			continue
		}
		ops = append(ops, cells[i].ClearOp(key))
		if !merged.Found {
			merged = source
			continue
		}
		merged.Value = a.f.Merge(merged.Value, source.Value)
		if source.eventTime.After(merged.eventTime) {
			merged.eventTime = source.eventTime
		}
	}
	if !merged.Found {
		return nil
	}
	if read[last].Found {
		merged.Value = a.f.Merge(merged.Value, read[last].Value)
	}
	put := cells[last].SetOp(key, merged.Value)
	if !merged.eventTime.IsZero() {
		// The shard keeps the later time of the two puts: the sources', or the call's,
		// which may be a watermark that the client does not know.
		ops = append(ops, put.At(merged.eventTime))
	}
	return append(ops, put)
}

func (n Namespace) equal(o Namespace) bool { return n.set == o.set && slices.Equal(n.value, o.value) }

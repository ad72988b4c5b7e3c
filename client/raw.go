package keel

import (
	"context"
	"errors"
	"slices"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// RawState is a keyed state of any kind in canonical bytes, for tools that copy data.
// For a branched state or a job, its calls fail with ErrWrongKind.
type RawState struct{ h handle }

// RawItem is a value, list element, map entry or accumulator in canonical bytes.
type RawItem struct {
	Key       []byte
	Namespace Namespace
	UserKey   []byte
	Value     []byte
	Null      bool
	// Accumulator is set if adding Value would not restore the state, as for a mean.
	// Value is then the function's result, or nil if that is out of range.
	Accumulator []byte
}

// Raw returns the handle of a state that Declare, FindState or States has returned.
func (c *Client) Raw(d Declaration) *RawState { return &RawState{handle{client: c, decl: d}} }

func (s *RawState) cell(it *RawItem) cell {
	return cell{state: s.h.decl.ID, keyType: s.h.decl.KeyType, key: it.Key, namespace: it.Namespace.toWire()}
}

// AddOp sets a value, a map entry or the accumulator of a user function, appends to a
// list, folds an element in, or sets a timer. Merging an Accumulator needs cluster version 3. The
// mutation shares the item's memory.
func (s *RawState) AddOp(it RawItem) Mutation {
	cl := s.cell(&it)
	pb := &keelstatepb.Mutation{State: cl.state, Key: cl.key, Namespace: cl.namespace}
	switch d := &s.h.decl; {
	case d.Kind == KindBranched:
		cl.err = newError(ErrWrongKind, OutcomeNotApplied, "the state is branched; write to a branch with Branched.WriteOp")
	case it.Null && d.Kind != KindMap:
		cl.err = invalid("value", "only map entries can be null")
	case d.Kind == KindEventTimers || d.Kind == KindProcessingTimers:
		ms, err := Int64.Decode(it.Value)
		if err != nil || ms < 0 {
			cl.err = invalid("value", "give a timer's time as an int64 of milliseconds since 1970")
		}
		pb.Op, pb.TimeMs = keelstatepb.MutationOp_MUTATION_OP_TIMER_SET, new(uint64(ms))
	case it.Accumulator != nil:
		it.Value = it.Accumulator
		pb.Op, pb.Value = keelstatepb.MutationOp_MUTATION_OP_MERGE_ACCUMULATOR, it.Value
	case d.Kind == KindValue || d.Function == ClientFunction:
		pb.Op, pb.Value = keelstatepb.MutationOp_MUTATION_OP_VALUE_PUT, it.Value
	case d.Kind == KindMap:
		pb.Op, pb.Entries = keelstatepb.MutationOp_MUTATION_OP_MAP_PUT, []*keelstatepb.MapEntry{{UserKey: it.UserKey, Value: it.Value, Null: it.Null}}
	case d.Kind == KindList:
		pb.Op, pb.Elements = keelstatepb.MutationOp_MUTATION_OP_LIST_ADD, [][]byte{it.Value}
	default:
		pb.Op, pb.Elements = keelstatepb.MutationOp_MUTATION_OP_ADD, [][]byte{it.Value}
	}
	return Mutation{cell: cl, pb: pb, bytes: len(it.Key) + len(it.Namespace.value) + len(it.UserKey) + len(it.Value)}
}

// Each calls f for all that the state holds, in the order of Scan, until f fails.
// Accumulators are read after their keys, so they may be of a later instant, but not of
// a later incarnation: a rollback ends the call with ErrIncarnation.
func (s *RawState) Each(ctx context.Context, f func(RawItem) error) error {
	const keysPerRead = 128
	c, d := s.h.client, s.h.decl
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		return harmless(err)
	}
	// A scan returns results, and fails at a sum that is out of range.
	folded := d.Function == "sum" || d.Kind == KindAggregating && !slices.Contains([]string{"min", "max", ClientFunction}, d.Function)
	var keys []RawItem
	scan := &keelstatepb.ScanRequest{State: d.ID, KeysOnly: folded}
	for pb, err := range c.scanGroups(ctx, scan, keygroup.FullRange(c.topo.Load().table.M())) {
		if err != nil {
			return err
		}
		e := pb.GetEntry()
		it := RawItem{Key: pb.GetKey(), Namespace: namespaceOf(pb.GetNamespace()), UserKey: e.GetUserKey(), Value: e.GetValue(), Null: e.GetNull()}
		if !folded {
			err = f(it)
		} else if keys = append(keys, it); len(keys) == keysPerRead {
			err, keys = s.eachAccumulator(ctx, scan.Incarnation, keys, f), nil
		}
		if err != nil {
			return err
		}
	}
	return s.eachAccumulator(ctx, scan.Incarnation, keys, f)
}

func (s *RawState) eachAccumulator(ctx context.Context, incarnation uint64, keys []RawItem, f func(RawItem) error) error {
	if len(keys) == 0 {
		return nil
	}
	b := s.h.client.ReadBatch()
	var results, accumulators []*Future[[]byte]
	for i := range keys {
		cl := s.cell(&keys[i])
		results = append(results, queue(b, Bytes, cl, s.h.query(&cl, keelstatepb.QueryKind_QUERY_KIND_GET)))
		accumulators = append(accumulators, queue(b, Bytes, cl, s.h.query(&cl, keelstatepb.QueryKind_QUERY_KIND_ACCUMULATOR)))
	}
	if err := b.Do(ctx); err != nil && !errors.Is(err, ErrOutOfRange) {
		return err
	}
	if s.h.client.topo.Load().incarnation != incarnation { // reads follow the topology, which never goes back
		return newError(ErrIncarnation, OutcomeNotApplied, "the cluster was rolled back or recovered during the scan; scan again")
	}
	for i, it := range keys {
		result, acc := results[i], accumulators[i]
		switch {
		case acc.err != nil:
			return acc.err
		case result.err != nil && !errors.Is(result.err, ErrOutOfRange):
			return result.err
		case !acc.item.Found: // cleared or expired since the scan
			continue
		}
		if it.Value = result.item.Value; s.h.decl.Function != "sum" || !result.item.Found {
			it.Accumulator = acc.item.Value
		}
		if err := f(it); err != nil {
			return err
		}
	}
	return nil
}

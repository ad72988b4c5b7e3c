package keel

import (
	"context"
	"fmt"
	"iter"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// ScanRow is an item of a scan, decoded by the handle's codecs.
type ScanRow[T any] struct {
	KeyItem
	Value T
	// Version is the shard sequence of the last write.
	Version uint64
}

func rows[T any](ctx context.Context, h *handle, o ScanOptions, decode func(*keelstatepb.MapEntry) (T, error)) iter.Seq2[ScanRow[T], error] {
	return decoded(h.scanItems(ctx, o, false), func(pb shardItem) (ScanRow[T], error) {
		it, err := h.item(pb.ScanItem, pb.shard, true)
		row := ScanRow[T]{KeyItem: it.KeyItem, Version: pb.GetEntry().GetVersion()}
		if err != nil {
			return row, err
		}
		if row.Value, err = decode(pb.GetEntry()); err != nil {
			e := h.undecodable(err, it.KeyItem, pb.GetEntry().GetUserKey())
			e.Hint += "; use a codec that fits, or read the state with Scan"
			return row, e
		}
		return row, nil
	})
}

// undecodable adds to a codec's error which item it is about, for callers that have not named a key.
func (h *handle) undecodable(err error, it KeyItem, userKey []byte) *Error {
	quoted := func(v any) string {
		if _, isBytes := v.([]byte); !isBytes {
			v = fmt.Sprint(v)
		}
		return fmt.Sprintf("%.200q", v)
	}
	where := "key " + quoted(it.Key)
	if name, set := it.Namespace.Bytes(); set {
		where += ", namespace " + quoted(name)
	}
	if h.decl.Kind == KindMap {
		v, bad := Dynamic(h.decl.UserKeyType).Decode(userKey)
		if bad != nil {
			v = userKey
		}
		where += ", user key " + quoted(v)
	}
	e := asError(err).clone()
	e.Hint = fmt.Sprintf("%s in key group %d cannot be decoded: %s", where, it.Group, e.Hint)
	return e
}

func valueRows[T any](ctx context.Context, h *handle, o ScanOptions, codec Codec[T]) iter.Seq2[ScanRow[T], error] {
	return rows(ctx, h, o, func(e *keelstatepb.MapEntry) (T, error) { return decodeValue(codec, e.GetValue()) })
}

// Rows is Scan with typed values.
func (v *Value[T]) Rows(ctx context.Context, o ScanOptions) iter.Seq2[ScanRow[T], error] {
	return valueRows(ctx, &v.handle, o, v.codec)
}

// Rows is Scan with typed elements.
func (l *List[T]) Rows(ctx context.Context, o ScanOptions) iter.Seq2[ScanRow[T], error] {
	return valueRows(ctx, &l.handle, o, l.codec)
}

// Rows is Scan with typed entries.
func (m *Map[K, V]) Rows(ctx context.Context, o ScanOptions) iter.Seq2[ScanRow[Entry[K, V]], error] {
	return rows(ctx, &m.handle, o, func(e *keelstatepb.MapEntry) (Entry[K, V], error) { return m.entry(e, false) })
}

// Rows is Scan with typed results.
func (f *fold[In, Out]) Rows(ctx context.Context, o ScanOptions) iter.Seq2[ScanRow[Out], error] {
	return valueRows(ctx, &f.handle, o, f.results)
}

// Rows is Scan with the results of the user function.
func (a *AggregatingFunc[In, Acc, Out]) Rows(ctx context.Context, o ScanOptions) iter.Seq2[ScanRow[Out], error] {
	return rows(ctx, &a.handle, o, func(e *keelstatepb.MapEntry) (Out, error) { return a.result(e.GetValue()) })
}

func (a *AggregatingFunc[In, Acc, Out]) result(accumulator []byte) (result Out, err error) {
	acc, err := decodeValue(a.codec, accumulator)
	if err != nil {
		return result, err
	}
	return a.f.Result(acc), nil
}

package keel

import (
	"context"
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
		if err == nil {
			row.Value, err = decode(pb.GetEntry())
		}
		return row, err
	})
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

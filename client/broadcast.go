package keel

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

const broadcastKind = "broadcast"

// Broadcast is a map of which every node holds a full copy in memory. Writes are
// totally ordered and applied exactly once; reads need no quorum.
type Broadcast[K, V any] struct{ BroadcastReader[K, V] }

// BroadcastReader is the read-only handle of a broadcast map.
type BroadcastReader[K, V any] struct {
	client *Client
	state  *keelstatepb.NonKeyedState
	keys   Codec[K]
	values Codec[V]
}

// NewBroadcast returns the handle of a broadcast map without calling the cluster. The
// map is empty until its first put, which declares its types; a handle with other
// types gets ErrConflict.
func NewBroadcast[K, V any](c *Client, name string, keys Codec[K], values Codec[V]) *Broadcast[K, V] {
	state := &keelstatepb.NonKeyedState{Name: name, Kind: broadcastKind, KeyType: keys.Type().String(), ValueType: values.Type().String()}
	return &Broadcast[K, V]{BroadcastReader[K, V]{client: c, state: state, keys: keys, values: values}}
}

// ReadOnly returns a handle that cannot write.
func (b *Broadcast[K, V]) ReadOnly() *BroadcastReader[K, V] { return &b.BroadcastReader }

// Put puts one entry.
func (b *Broadcast[K, V]) Put(ctx context.Context, key K, value V) (Revision, error) {
	return b.PutAll(ctx, Entry[K, V]{Key: key, Value: value})
}

// PutAll puts entries under one revision, all or none. Of two with one key the later
// counts.
func (b *Broadcast[K, V]) PutAll(ctx context.Context, entries ...Entry[K, V]) (Revision, error) {
	return b.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_ADD, entries, nil)
}

// Replace makes entries the whole content of the map, under one revision.
func (b *Broadcast[K, V]) Replace(ctx context.Context, entries ...Entry[K, V]) (Revision, error) {
	return b.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_REPLACE, entries, nil)
}

// Remove removes entries; absent ones do not matter.
func (b *Broadcast[K, V]) Remove(ctx context.Context, keys ...K) (Revision, error) {
	return b.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_ADD, nil, keys)
}

// Clear removes all entries.
func (b *Broadcast[K, V]) Clear(ctx context.Context) (Revision, error) { return b.Replace(ctx) }

// Drop removes all entries and the declaration, so the name can get other types.
func (b *Broadcast[K, V]) Drop(ctx context.Context) (Revision, error) {
	return b.write(ctx, keelstatepb.NonKeyedOp_NON_KEYED_OP_DROP, nil, nil)
}

func (b *Broadcast[K, V]) write(ctx context.Context, op keelstatepb.NonKeyedOp, puts []Entry[K, V], removals []K) (Revision, error) {
	r := &keelstatepb.NonKeyedWriteRequest{State: b.state, Op: op}
	for _, e := range puts {
		key, err := encodeValue(b.keys, "key", e.Key)
		m := &keelstatepb.BroadcastEntry{Key: key, Null: e.Null}
		if err == nil && !e.Null {
			m.Value, err = encodeValue(b.values, "value", e.Value)
		}
		if err != nil {
			return Revision{}, err
		}
		r.Entries = append(r.Entries, m)
	}
	for _, k := range removals {
		key, err := encodeValue(b.keys, "key", k)
		if err != nil {
			return Revision{}, err
		}
		r.Entries = append(r.Entries, &keelstatepb.BroadcastEntry{Key: key, Removed: true})
	}
	return b.client.writeNonKeyed(ctx, r)
}

// BroadcastItem is what a read of one entry found.
type BroadcastItem[V any] struct {
	Value V
	// Found says that the entry is present; Null that it is present without a value.
	Found, Null bool
	// Revision is the point that was read.
	Revision Revision
}

// Get reads one entry from a node. For a lookup per event use a Mirror.
func (b *BroadcastReader[K, V]) Get(ctx context.Context, key K, opts ...ReadOption) (BroadcastItem[V], error) {
	raw, err := encodeValue(b.keys, "key", key)
	if err != nil {
		return BroadcastItem[V]{}, err
	}
	var found *keelstatepb.BroadcastEntry
	at, err := b.client.readNonKeyed(ctx, b.state.GetName(), func(ctx context.Context, api keelstatepb.NonKeyedClient) (*keelstatepb.NonKeyedPosition, error) {
		got, err := api.GetEntry(ctx, &keelstatepb.GetBroadcastEntryRequest{State: b.state, Key: raw, Freshness: b.client.freshness(opts)})
		found = got.GetEntry()
		return got.GetPosition(), err
	})
	if err != nil || found == nil {
		return BroadcastItem[V]{Revision: at}, err
	}
	e, err := b.decode(found)
	return BroadcastItem[V]{Value: e.Value, Found: true, Null: e.Null, Revision: at}, err
}

// Contains reports whether the entry is present, be it null.
func (b *BroadcastReader[K, V]) Contains(ctx context.Context, key K, opts ...ReadOption) (bool, error) {
	item, err := b.Get(ctx, key, opts...)
	return item.Found, err
}

// Entries returns the whole map at one revision, in the byte order of the encoded keys.
// An entry's Version is the revision number of its last write.
func (b *BroadcastReader[K, V]) Entries(ctx context.Context, opts ...ReadOption) ([]Entry[K, V], Revision, error) {
	whole, err := b.copy(ctx, opts)
	if err != nil {
		return nil, Revision{}, err
	}
	u, err := b.update(whole)
	if err != nil {
		return nil, Revision{}, err
	}
	return u.Entries, u.Revision, nil
}

func (b *BroadcastReader[K, V]) copy(ctx context.Context, opts []ReadOption) (whole *keelstatepb.BroadcastPage, err error) {
	_, err = b.client.readNonKeyed(ctx, b.state.GetName(), func(ctx context.Context, api keelstatepb.NonKeyedClient) (*keelstatepb.NonKeyedPosition, error) {
		stream, err := api.Watch(ctx, &keelstatepb.WatchBroadcastRequest{State: b.state, Freshness: b.client.freshness(opts), CopyOnly: true})
		if err == nil {
			whole, err = joinPages(stream.Recv)
		}
		return whole.GetPosition(), err
	})
	return whole, err
}

// decode names the entry in its error.
func (b *BroadcastReader[K, V]) decode(m *keelstatepb.BroadcastEntry) (e Entry[K, V], err error) {
	e.Null, e.Version = m.GetNull(), m.GetRevision()
	var key any = m.GetKey()
	if e.Key, err = b.keys.Decode(m.GetKey()); err == nil && !m.GetNull() && !m.GetRemoved() {
		key = e.Key
		e.Value, err = b.values.Decode(m.GetValue())
	}
	if err != nil {
		return Entry[K, V]{Key: e.Key, Version: e.Version}, newError(ErrCorrupt, OutcomeNotApplied, fmt.Sprintf(
			"entry %.100q of broadcast state %q does not fit the codec: %v; correct or remove it", fmt.Sprint(key), b.state.GetName(), err))
	}
	return e, nil
}

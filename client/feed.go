package keel

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// ErrCursorExpired says that a change feed cannot continue from a cursor, because of its
// retention, a rollback, or because it was switched off. Start again with FromContent.
var ErrCursorExpired error = base.ErrCursorExpired

// Feed is the retention of a state's change feed; see docs/change-feed.md. It needs cluster version 4.
type Feed struct {
	// MaxAge is from 1 s to 100 years; 0 keeps an existing feed's, and is 24 hours for a new one.
	MaxAge time.Duration
	// MaxBytes is for all shards together, from 1 MiB; 0 likewise, with 1 GiB.
	MaxBytes uint64
	// ID is given by the cluster whenever the feed is switched on.
	ID uint32
}

// WithFeed returns the keyspace such that the states declared through it get a change feed, also
// if they exist already.
func (k *Keyspace) WithFeed(f Feed) *Keyspace {
	out := *k
	out.feed = &f
	return &out
}

func (f *Feed) validate() error {
	if f != nil && f.MaxAge != 0 && f.MaxAge < time.Second {
		return invalid("feed.max_age", fmt.Sprintf("it is %v; use an age from 1 s to 100 years", f.MaxAge))
	}
	return nil
}

func (f *Feed) toWire() *keelstatepb.Feed {
	if f == nil {
		return nil
	}
	return &keelstatepb.Feed{RetentionMs: uint64(f.MaxAge.Milliseconds()), RetentionBytes: f.MaxBytes}
}

func feedOf(w *keelstatepb.Feed) *Feed {
	if w == nil {
		return nil
	}
	return &Feed{MaxAge: time.Duration(w.GetRetentionMs()) * time.Millisecond, MaxBytes: w.GetRetentionBytes(), ID: w.GetId()}
}

// FeedStart says where a reader without a cursor begins.
type FeedStart uint8

const (
	// FromNow begins with a page without changes. Every write that starts after it is in the feed.
	FromNow FeedStart = iota
	// FromOldest begins with the oldest changes that are retained when the reader starts.
	FromOldest
	// FromContent begins with what the state holds, and continues with every later change.
	FromContent
)

// WatchOptions say what to read of a change feed. The zero value is all key groups from now.
type WatchOptions struct {
	// Cursor, if not empty, continues after the page that it came with, and Start is ignored.
	Cursor string
	Start  FeedStart
	// KeyGroups restricts the reader. With a cursor they must be among its key groups, which
	// the zero value stands for.
	KeyGroups KeyGroups
	// KeepUndecodable delivers a change that does not fit the codecs, with Change.Undecodable set.
	// Without it, such a change ends the reader with an ErrCorrupt that names it.
	KeepUndecodable bool
}

// ChangeOp is what a change does, by its name in keelctl.
type ChangeOp string

// The operations.
const (
	// ChangeSet has a new value, or the new result of an accumulator.
	ChangeSet ChangeOp = "set"
	// ChangeClear removes all of a key and namespace.
	ChangeClear ChangeOp = "clear"
	// ChangeAppend has a list's new last element.
	ChangeAppend ChangeOp = "append"
	// ChangePut and ChangeRemove are of a map's entry.
	ChangePut    ChangeOp = "put"
	ChangeRemove ChangeOp = "remove"
	// ChangeRemoveRange removes the entries for which Change.Removes is true.
	ChangeRemoveRange ChangeOp = "remove-range"
	// ChangeDropFirst and ChangeKeepLast trim a list.
	ChangeDropFirst ChangeOp = "drop-first"
	ChangeKeepLast  ChangeOp = "keep-last"
	// ChangeReset says to discard all of a key group, because its content is sent again. It has no key.
	ChangeReset ChangeOp = "reset"
)

// changeOps is indexed by the API's numbers. A reset is made by the client, with number 0.
var changeOps = [...]ChangeOp{ChangeReset, ChangeSet, ChangeClear, ChangeAppend, ChangePut, ChangeRemove, ChangeRemoveRange, ChangeDropFirst, ChangeKeepLast}

// NoUserKey is the user key of the changes of a state that is not a map.
type NoUserKey = struct{}

// Change is an event of a change feed.
type Change[K, V any] struct {
	Op ChangeOp
	// Key is of the Go types of Dynamic.
	Key       any
	Namespace Namespace
	UserKey   K
	Value     V
	// Null is a null map value, or a result that does not fit its type.
	Null bool
	// Count is that of ChangeDropFirst and ChangeKeepLast.
	Count int
	// Lower and Upper are the encoded bounds of ChangeRemoveRange; Upper is exclusive, or nil.
	Lower, Upper []byte
	// Expires is when the value expires, in the time of the state's TTL, or zero. In a trim of a
	// list, elements that expire at or before it were gone and do not count.
	Expires time.Time

	Group uint32
	// Sequence is the same for the changes of one request in a key group, and higher for later ones.
	Sequence uint64
	// Time is the shard's clock. It is zero for the content that FromContent begins with.
	Time time.Time

	// Undecodable is set only with WatchOptions.KeepUndecodable. Value is then zero, and so is
	// UserKey if that is what does not fit.
	Undecodable *Undecodable

	keys Codec[K]
}

// Undecodable is a change as it is stored, and why it does not fit the reader's codecs.
type Undecodable struct {
	UserKey, Value []byte
	Err            *Error
}

// Removes reports whether the change is a ChangeRemoveRange that holds a user key.
func (c *Change[K, V]) Removes(userKey K) bool {
	if c.Op != ChangeRemoveRange {
		return false
	}
	b, err := c.keys.Encode(userKey)
	return err == nil && string(b) >= string(c.Lower) && (c.Upper == nil || string(b) < string(c.Upper))
}

// FeedPage has changes in order within each key group. What one request did to a key group is
// never divided among pages. An idle feed gives pages without changes, about once a second and shard.
type FeedPage[K, V any] struct {
	Changes []Change[K, V]
	// CaughtUp says that each key group has been read to its end since the reader began, and
	// since its last outage.
	CaughtUp bool
	// Outages has the key groups that cannot be read at present. While there are any, pages
	// keep coming, and CaughtUp is false.
	Outages []FeedOutage
	// Partial says that the cursor is within the content of a large key group, which starts over
	// on resuming. A reader that chooses when to stop should wait for a page without it.
	Partial bool

	cursor feed.Cursor
}

// Cursor continues after this page. Store it together with the effects of the changes.
func (p FeedPage[K, V]) Cursor() string {
	if p.cursor.Runs == nil {
		return ""
	}
	return p.cursor.String()
}

func watch[K, V any](ctx context.Context, h *handle, o WatchOptions, keys Codec[K], value func([]byte) (V, error)) iter.Seq2[FeedPage[K, V], error] {
	return decoded(h.readFeed(ctx, o), func(p wirePage) (FeedPage[K, V], error) {
		page := FeedPage[K, V]{Changes: make([]Change[K, V], len(p.changes)), CaughtUp: p.caughtUp, cursor: p.cursor}
		page.Outages = p.outages
		page.Partial = slices.ContainsFunc(p.cursor.Runs, func(r feed.Run) bool { return r.Phase == feed.Partial })
		for i, w := range p.changes {
			c := &page.Changes[i]
			c.keys = keys
			err := c.decode(w, h.decl.KeyType, value)
			if err == nil {
				continue
			}
			if !errors.Is(err, ErrCorrupt) {
				return FeedPage[K, V]{}, err
			}
			e := h.undecodable(err, KeyItem{Key: c.Key, Namespace: c.Namespace, Group: c.Group}, w.UserKey)
			if !o.KeepUndecodable {
				e.Hint += "; use a codec that fits, or pass it with WatchOptions.KeepUndecodable"
				return FeedPage[K, V]{}, e
			}
			c.Value, c.Undecodable = *new(V), &Undecodable{UserKey: w.UserKey, Value: w.Value, Err: e}
		}
		return page, nil
	})
}

func (c *Change[K, V]) decode(w *keelstatepb.Change, keyType Type, value func([]byte) (V, error)) (err error) {
	if uint(w.Op) >= uint(len(changeOps)) {
		return newError(ErrUnsupported, OutcomeNotApplied, "the feed has a change that this client does not know; upgrade it")
	}
	c.Op, c.Group, c.Sequence, c.Null, c.Count = changeOps[w.Op], w.KeyGroup, w.Sequence, w.Null, int(w.Count)
	if c.Op == ChangeReset {
		return nil
	}
	c.Namespace = Namespace{set: w.Namespace != nil, value: w.Namespace}
	if w.TimeMs != 0 {
		c.Time = timeOf(w.TimeMs)
	}
	if w.ExpiresMs != nil {
		c.Expires = timeOf(*w.ExpiresMs)
	}
	if c.Key, err = decodeValue(Dynamic(keyType), w.Key); err != nil {
		return err
	}
	if c.Op == ChangeRemoveRange {
		c.Lower, c.Upper = w.UserKey, w.Upper
	}
	if c.Op == ChangePut || c.Op == ChangeRemove {
		if c.UserKey, err = decodeValue(c.keys, w.UserKey); err != nil {
			c.UserKey = *new(K)
		}
	}
	if err == nil && !c.Null && (c.Op == ChangeSet || c.Op == ChangeAppend || c.Op == ChangePut) {
		c.Value, err = value(w.Value)
	}
	return err
}

func decoderOf[T any](codec Codec[T]) func([]byte) (T, error) {
	return func(b []byte) (T, error) { return decodeValue(codec, b) }
}

// Watch reads the change feed, of all namespaces, until the context ends or the loop is left. It
// continues across failovers, splits and merges. After an error, which comes last, the loop ends.
func (v *Value[T]) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[NoUserKey, T], error] {
	return watch[NoUserKey](ctx, &v.handle, o, nil, decoderOf(v.codec))
}

// Watch reads the change feed, as Value.Watch does.
func (l *List[T]) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[NoUserKey, T], error] {
	return watch[NoUserKey](ctx, &l.handle, o, nil, decoderOf(l.codec))
}

// Watch reads the change feed, as Value.Watch does.
func (m *Map[K, V]) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[K, V], error] {
	return watch(ctx, &m.handle, o, m.keys, decoderOf(m.values))
}

// Watch reads the change feed, as Value.Watch does. Its values are results.
func (f *fold[In, Out]) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[NoUserKey, Out], error] {
	return watch[NoUserKey](ctx, &f.handle, o, nil, decoderOf(f.results))
}

// Watch reads the change feed, as Value.Watch does. Its values are results.
func (a *AggregatingFunc[In, Acc, Out]) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[NoUserKey, Out], error] {
	return watch[NoUserKey](ctx, &a.handle, o, nil, a.result)
}

// Watch reads the change feed, as Value.Watch does, with user keys and values in canonical bytes.
func (s *RawState) Watch(ctx context.Context, o WatchOptions) iter.Seq2[FeedPage[[]byte, []byte], error] {
	return watch(ctx, &s.h, o, Bytes, decoderOf(Bytes))
}

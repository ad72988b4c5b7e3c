// Package offlineexport gives a checkpoint or stopped nodes' directories to the encoder
// of keelctl export.
//
// It must not know: flags, files or the terminal.
//
// Concurrency: a Source belongs to one goroutine.
package offlineexport

import (
	"context"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/keygroup"
)

// Source returns what a client would read from a cluster with the reader's data.
func Source(r *cluster.OfflineReader) bulk.Source { return source{r} }

type source struct{ r *cluster.OfflineReader }

func (s source) KeyGroups(context.Context) (int, error) { return s.r.KeyGroups, nil }

func (s source) States(_ context.Context, keyspace string) (out []keel.Declaration, _ error) {
	for _, d := range s.r.States {
		if keyspace == "" || d.Keyspace == keyspace {
			out = append(out, keel.Declaration{ID: uint32(d.ID), Keyspace: d.Keyspace, Name: d.Name, Kind: keel.Kind(d.Kind.String()), KeyType: d.KeyType,
				UserKeyType: d.UserKeyType, ValueType: d.ValueType, Function: d.Function, TTL: clientTTL(d.TTL), Schema: d.Schema, Feed: clientFeed(d.Feed)})
		}
	}
	return out, nil
}

func clientTTL(c ttl.Config) *keel.TTL {
	if c.Ms == 0 {
		return nil
	}
	duration := func(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
	return &keel.TTL{Duration: duration(c.Ms), RefreshOnRead: c.RefreshOnRead, ReturnExpired: c.ReturnExpired, EventTime: c.EventTime, Idle: duration(c.IdleMs),
		NoReadCleanup: c.NoReadCleanup, NoSnapshotCleanup: c.NoSnapshotCleanup, NoCompactionCleanup: c.NoCompactionCleanup,
		IncrementalCleanup: int(c.Incremental), CompactionPeriod: duration(c.PeriodMs)}
}

func clientFeed(f feed.Settings) *keel.Feed {
	if !f.On() {
		return nil
	}
	return &keel.Feed{MaxAge: time.Duration(f.RetentionMs) * time.Millisecond, MaxBytes: f.RetentionBytes, ID: f.ID}
}

// Owners gives only the positions, which is all that an export keeps.
func (s source) Owners(ctx context.Context, d keel.Declaration) (out []keel.GroupOwner, _ error) {
	owners, err := s.r.Owners(ctx, engine.FamilyID(d.ID))
	for _, o := range owners {
		out = append(out, keel.GroupOwner{Group: uint32(o.Group), Position: o.Position})
	}
	return out, err
}

func (s source) Spans(ctx context.Context, d keel.Declaration) (out []keel.Span, _ error) {
	keyGroups, err := s.KeyGroups(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := s.r.Spans(engine.FamilyID(d.ID))
	for _, t := range stored.Tiles(keyGroups) {
		out = append(out, keel.Span{Source: t.Source, Epoch: t.Epoch, Partition: keel.Partition{
			Name: t.Partition, Offset: t.Next,
			KeyGroups: keel.KeyGroups{Lo: keygroup.Group(t.Lo), Hi: keygroup.Group(t.Hi)},
			Watermark: time.UnixMilli(int64(t.Watermark) - 1)}})
	}
	return out, err
}

func (s source) Each(ctx context.Context, d keel.Declaration, f func(keel.RawItem) error) error {
	accumulators := d.Function == "sum" || d.Kind == keel.KindAggregating && !slices.Contains([]string{"min", "max", keel.ClientFunction}, d.Function)
	return s.r.Each(ctx, engine.FamilyID(d.ID), accumulators, func(it cluster.OfflineItem) error {
		raw := keel.RawItem{Key: it.Key, UserKey: it.Entry.UserKey, Value: it.Entry.Value, Null: it.Entry.Null}
		if it.Namespace.Set {
			raw.Namespace = keel.NamespaceOf(it.Namespace.Bytes)
		}
		if d.Function != "sum" || raw.Value == nil { // a sum within its range restores itself
			raw.Accumulator = it.Accumulator
		}
		return f(raw)
	})
}

func describe(c *nonkeyed.Contents) keel.NonKeyedState {
	s := keel.NonKeyedState{Name: c.Name, KeyType: c.KeyType, ValueType: c.ValueType}
	if c.Kind != nonkeyed.Broadcast {
		s.Distribution = keel.Distribution(c.Kind)
	}
	return s
}

func (s source) NonKeyedStates(context.Context) (out []keel.NonKeyedState, _ error) {
	for i := range s.r.NonKeyed {
		out = append(out, describe(&s.r.NonKeyed[i]))
	}
	return out, nil
}

func (s source) contents(state keel.NonKeyedState) *nonkeyed.Contents {
	return &s.r.NonKeyed[slices.IndexFunc(s.r.NonKeyed, func(c nonkeyed.Contents) bool { return describe(&c) == state })]
}

func (s source) Entries(_ context.Context, state keel.NonKeyedState) (out []keel.Entry[[]byte, []byte], _ error) {
	for _, e := range s.contents(state).Entries {
		out = append(out, keel.Entry[[]byte, []byte]{Key: e.Key, Value: e.Value, Null: e.Null})
	}
	return out, nil
}

func (s source) Subtasks(_ context.Context, state keel.NonKeyedState) (each [][][]byte, all [][]byte, _ error) {
	each, all = s.contents(state).Subtasks()
	return each, all, nil
}

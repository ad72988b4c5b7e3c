package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// A request takes no more key groups once it has reached one of these.
const (
	requestMutations   = 1000
	requestMarkerBytes = 512 << 10
)

// request is the records of whole key groups of one shard, with their markers.
type request struct {
	batch       *keel.Batch
	pending     *keel.Pending
	moves       markers
	lines       []int64 // by ordinal
	markerBytes int
}

// commit writes a chunk. The markers make it safe to send any of it again.
func (l *loader) commit(ctx context.Context, c chunk) error {
	if l.DryRun {
		l.Imported.Add(int64(c.records))
		return nil
	}
	return l.patiently(ctx, func(ctx context.Context) error {
		before := len(c.groups)
		err := l.sendAll(ctx, c)
		if errors.Is(err, keel.ErrDeadline) && len(c.groups) < before && l.Patience > 0 {
			return fmt.Errorf("%w: %w", errAdvancing, err)
		}
		return err
	})
}

// sendAll removes what was applied from the chunk.
func (l *loader) sendAll(ctx context.Context, c chunk) error {
	for len(c.groups) > 0 {
		ends, err := l.shardEnds(ctx)
		if err != nil {
			return err
		}
		switch err = l.send(ctx, c, ends); {
		case errors.Is(err, keel.ErrPrecondition):
			if moved, failed := l.reconcile(ctx, c); failed != nil || !moved {
				return cmp.Or(failed, err)
			}
		case errors.Is(err, keel.ErrInvalid): // also when a split divides a request
			if now, failed := l.shardEnds(ctx); failed != nil || slices.Equal(now, ends) {
				return err
			}
		case err != nil:
			return err
		}
	}
	return nil
}

// shardEnds returns the key group after each shard, in order.
func (l *loader) shardEnds(ctx context.Context) (ends []keygroup.Group, err error) {
	topology, err := l.Client.Topology(ctx)
	for _, s := range topology.GetShards() {
		ends = append(ends, keygroup.Group(s.GetRange().GetHi()))
	}
	slices.Sort(ends)
	return ends, err
}

func (l *loader) requests(c chunk, ends []keygroup.Group) (all []*request, err error) {
	var r *request
	for _, g := range slices.Sorted(maps.Keys(c.groups)) {
		for ; g >= ends[0]; ends = ends[1:] {
			r = nil
		}
		if r == nil || r.batch.Len() >= requestMutations || r.markerBytes >= requestMarkerBytes {
			r = &request{batch: l.Client.Batch(), moves: markers{}}
			all = append(all, r)
		}
		entries, from := c.groups[g], l.stored[g]
		key := entries[0].key
		if from.count == 0 {
			from.key, err = keygroup.Decode(l.decl.KeyType, key)
		} else {
			key, err = keygroup.Encode(l.decl.KeyType, from.key)
		}
		if err != nil {
			return nil, err
		}
		for i := range entries {
			r.batch.Add(entries[i].mutation)
			r.lines = append(r.lines, entries[i].line)
		}
		last := &entries[len(entries)-1]
		l.store.advance(r.batch, from, last.position)
		r.lines, r.moves[g] = append(r.lines, last.line), marker{from.key, last.position}
		r.markerBytes += len(key) + len(l.ID)
	}
	return all, nil
}

// send makes one attempt, and removes what was applied from the chunk.
func (l *loader) send(ctx context.Context, c chunk, ends []keygroup.Group) (first error) {
	requests, err := l.requests(c, ends)
	if err != nil {
		return err
	}
	for _, r := range requests {
		r.pending = r.batch.Start(ctx)
	}
	for _, r := range requests {
		if _, err := r.pending.Wait(ctx); l.wrote(err) != nil {
			if e, ok := errors.AsType[*keel.Error](err); ok && e.Ordinal >= 0 && e.Ordinal < len(r.lines) {
				cause := *e
				cause.Ordinal = -1
				err = fmt.Errorf("line %d: %w", r.lines[e.Ordinal], &cause)
			}
			first = cmp.Or(first, err)
			continue
		}
		for g, m := range r.moves {
			l.stored[g] = m
			l.Imported.Add(int64(len(c.groups[g])))
			delete(c.groups, g)
		}
	}
	return first
}

// reconcile reads the markers again. A request of a killed run may have committed after
// this run began; its records are removed from the chunk. Any other change is an error.
func (l *loader) reconcile(ctx context.Context, c chunk) (moved bool, err error) {
	now, err := l.store.read(ctx)
	if err != nil {
		return false, err
	}
	for g := range keygroup.Group(l.keyGroups) {
		if now[g].position == l.stored[g].position {
			continue
		}
		done := 1 + slices.IndexFunc(c.groups[g], func(e entry) bool { return e.position == now[g].position })
		if done == 0 {
			return false, conflict(l.decl.Keyspace+"/"+l.decl.Name, fmt.Sprintf("another run or a rollback has changed the progress of import %q; let it finish", l.ID))
		}
		l.Skipped.Add(int64(done))
		if c.groups[g], moved = c.groups[g][done:], true; len(c.groups[g]) == 0 {
			delete(c.groups, g)
		}
	}
	l.stored = now
	return moved, nil
}

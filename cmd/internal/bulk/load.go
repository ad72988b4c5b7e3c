package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"

	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// A chunk fits in one request even if it has one key. These limits must never shrink:
// a resumed import holds back what the earlier run left of its last chunk.
const (
	chunkRecords = 8192
	chunkBytes   = 2 << 20
)

// entry is a record that is ready to send.
type entry struct {
	mutation keel.Mutation
	key      []byte
	line     int64
	position position
}

// chunk is consecutive records by key group. One is complete before the next is sent.
type chunk struct {
	groups         map[keygroup.Group][]entry
	records, bytes int
	end            prefix // the input up to its last record
}

func (c *chunk) add(g keygroup.Group, it *keel.RawItem, e entry) {
	if c.groups == nil {
		c.groups = map[keygroup.Group][]entry{}
	}
	namespace, _ := it.Namespace.Bytes()
	c.groups[g] = append(c.groups[g], e)
	c.records++
	c.bytes += len(it.Key) + len(namespace) + len(it.UserKey) + len(it.Value) + len(it.Accumulator)
}

func (c *chunk) full() bool { return c.records >= chunkRecords || c.bytes >= chunkBytes }

// loader imports the records of one keyed state exactly once.
type loader struct {
	*Importer
	decl      keel.Declaration
	keyGroups int
	store     *markerStore
	stored    markers  // belongs to the goroutine that commits
	earlier   position // the prefix that earlier runs completed
}

func (im *Importer) newLoader(ctx context.Context, d keel.Declaration) (*loader, error) {
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	topology, err := im.Client.Topology(ctx)
	if err != nil {
		return nil, err
	}
	l := &loader{Importer: im, decl: d, keyGroups: int(topology.GetKeyGroups())}
	if l.store, err = openMarkers(ctx, im.Client, d, im.ID, !im.DryRun); err != nil {
		return nil, err
	}
	// The prefix is read first, so that the markers cover all of it.
	if err := l.readPrefix(ctx); err != nil {
		return nil, err
	}
	l.stored, err = l.store.read(ctx)
	return l, err
}

// load parses one chunk while the one before it commits.
func (im *Importer) load(ctx context.Context, d keel.Declaration, next records) error {
	l, err := im.newLoader(ctx, d)
	if err != nil {
		return err
	}
	var committing errgroup.Group
	var sent prefix
	err = l.read(next, maps.Clone(l.stored), func(c chunk) error {
		if err := committing.Wait(); err != nil {
			return err
		}
		complete := sent
		if complete.count == 0 && c.records > 0 {
			if err := l.refuseDoubling(ctx); err != nil {
				return err
			}
		}
		sent = c.end
		committing.Go(func() error { return l.savePrefix(ctx, complete) })
		committing.Go(func() error { return l.commit(ctx, c) })
		return nil
	})
	if err := committing.Wait(); err != nil {
		return err
	}
	if err = cmp.Or(err, l.savePrefix(ctx, sent)); err != nil || im.DryRun {
		return err
	}
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	_, err = l.reconcile(ctx, chunk{}) // a rollback may have taken skipped records back
	return err
}

// read skips what earlier runs have imported. It sends nothing until the input has
// matched all their markers.
func (l *loader) read(next records, unmatched markers, send func(chunk) error) error {
	state, positions := l.Client.Raw(l.decl), make([]position, l.keyGroups)
	var c chunk
	for {
		it, line, err := next()
		switch end := errors.Is(err, io.EOF); {
		case end && len(unmatched) > 0:
			return l.changed("imported records are missing from it")
		case end:
			return send(c)
		case err != nil && len(unmatched) > 0:
			return err
		case err != nil:
			return cmp.Or(send(c), err)
		}
		g, err := keygroup.GroupOfKey(l.decl.KeyType, it.Key, l.keyGroups)
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		positions[g] = positions[g].after(&it)
		c.end.add(&it)
		m, imported := unmatched[g]
		if imported {
			l.Skipped.Add(1)
		} else {
			mutation := state.AddOp(it)
			if l.decl.TTL != nil && l.decl.TTL.EventTime {
				mutation = mutation.At(l.EventTime)
			}
			c.add(g, &it, entry{mutation, it.Key, line, positions[g]})
		}
		switch {
		case c.end.count == l.earlier.count && c.end.position != l.earlier:
			return l.differs(line)
		case m.position == positions[g]:
			delete(unmatched, g)
		case m.count == positions[g].count, c.full() && len(unmatched) > 0:
			return l.differs(line)
		case c.full():
			if err := send(c); err != nil {
				return err
			}
			c = chunk{end: c.end}
		}
	}
}

// refuseDoubling stops a new import of an export from adding to what a state holds.
func (l *loader) refuseDoubling(ctx context.Context) error {
	d := l.decl
	if !l.needsEmpty || len(l.stored) > 0 || d.ID == 0 || d.Kind == keel.KindValue || d.Kind == keel.KindMap || isTimers(d.Kind) {
		return nil
	}
	ctx, cancel := step(ctx, l.Patience)
	defer cancel()
	return l.Client.Raw(d).Each(ctx, func(keel.RawItem) error {
		return conflict(d.Keyspace+"/"+d.Name, fmt.Sprintf(
			"this %s state has data, and the export would be added to it; allow that with --append, import into another keyspace, or first delete the data with %s", d.Kind, dropCommand(d)))
	})
}

func dropCommand(d keel.Declaration) string { return "keelctl state drop " + d.Keyspace + " " + d.Name }

func (l *loader) differs(line int64) error {
	return l.changed(fmt.Sprintf("it differs at or before line %d", line))
}

func (l *loader) changed(how string) error {
	return conflict(l.decl.Keyspace+"/"+l.decl.Name, fmt.Sprintf(
		"the input has changed since it was imported as %q: %s; resume with the same file and flags; "+
			"another --id imports all of it as new data, but the earlier records stay, so lists and sums get repeated ones again; "+
			"to start over, delete all of the state's data with %s", l.ID, how, dropCommand(l.decl)))
}

func conflict(state, hint string) error {
	return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, state, hint)
}

package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// Options are what a Reader needs of its caller.
type Options struct {
	// WorkDir is an empty directory for the copies. The caller removes it after Close.
	WorkDir string
	// Driver returns the engine of that name. It is called once, and Close closes the result.
	Driver func(name string) (engine.Driver, error)
	// NowMs is the time at which TTLs are judged, if it is later than a shard's clock.
	NowMs uint64
	// WithoutLog reads the stores of a directory whose Raft log is lost, instead of refusing it.
	WithoutLog bool
}

// Gap is key groups that a source lacks.
type Gap struct {
	Range  keygroup.Range
	Reason string
	// Stale says that they are read all the same, from a replica that is out of date.
	Stale bool
}

// Reader is an opened source.
type Reader struct {
	KeyGroups int
	States    []state.Declaration
	NonKeyed  []nonkeyed.Contents
	Gaps      []Gap
	// Notes say what the source is, and what it cannot know.
	Notes []string
	// OldMetadata says that the declarations and NonKeyed are old or incomplete.
	OldMetadata bool
	// Expired says that Each has left out values that expired after the source was written.
	Expired bool

	opts   Options
	stores handover.Stores
	dirs   int
	parts  []part // in key order
	close  []func() error
}

// part is key groups and the shard that they are read from.
type part struct {
	keygroup.Range
	view *raftfsm.ReadView
}

// Item is a value, a list element, a map entry or an accumulator.
type Item struct {
	state.ScanItem
	// Accumulator is set if adding the entry's value would not restore the state.
	Accumulator []byte
}

func newReader(o Options, engineName string) (*Reader, error) {
	driver, err := o.Driver(engineName)
	if err != nil {
		return nil, err
	}
	r := &Reader{opts: o, close: []func() error{driver.Close}}
	r.stores = handover.Stores{Driver: driver, Remove: os.RemoveAll, NewDir: func() (string, error) { return r.newDir(), nil }}
	return r, nil
}

// newDir returns an unused path in the work directory.
func (r *Reader) newDir() string {
	r.dirs++
	return filepath.Join(r.opts.WorkDir, strconv.Itoa(r.dirs))
}

// Close releases the stores and the sources.
func (r *Reader) Close() (err error) {
	for _, release := range slices.Backward(r.close) {
		err = errors.Join(err, release())
	}
	r.close = nil
	return err
}

// machine opens a state machine that lasts until Close.
func (r *Reader) machine(store engine.Store, o raftfsm.Options) (*raftfsm.Machine, error) {
	m, err := raftfsm.Open(store, o)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	r.close = append(r.close, m.Close)
	return m, nil
}

// take reads key groups from a machine. Calls come in key order.
func (r *Reader) take(rng keygroup.Range, m *raftfsm.Machine) error {
	v, err := m.View()
	if err != nil {
		return err
	}
	r.close = append(r.close, func() error { v.Close(); return nil })
	r.parts = append(r.parts, part{rng, v})
	return nil
}

// Convert makes the metadata's declaration one for clients.
type Convert func(*meta.Declaration) (state.Declaration, error)

// declare sets States, once the parts are known. As in a restore, a state that any
// shard has dropped is dropped.
func (r *Reader) declare(declared []*meta.Declaration, convert Convert) error {
	for _, d := range declared {
		s, err := convert(d)
		if err != nil {
			return err
		}
		if s.Kind == state.KindFeed {
			err = r.addFeed(d)
		} else {
			err = r.addState(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addFeed makes a feed a setting of its source, which has a lower id.
func (r *Reader) addFeed(d *meta.Declaration) (err error) {
	for i := range r.States {
		if uint32(r.States[i].ID) == feed.Source(d.Function) {
			r.States[i].Feed, err = feed.ParseParams(d.ID, d.FunctionParams)
		}
	}
	return err
}

func (r *Reader) addState(d state.Declaration) error {
	for _, p := range r.parts {
		if dropped, err := p.view.WasDropped(d.ID); dropped || err != nil {
			return err
		}
	}
	r.States = append(r.States, d)
	return nil
}

// Each calls f for all that a state holds, in the order of a scan. With accumulators it
// also reads those of a built-in function.
func (r *Reader) Each(ctx context.Context, id engine.FamilyID, accumulators bool, f func(Item) error) error {
	for _, p := range r.parts {
		d := p.view.Declaration(id)
		if d == nil {
			continue // the shard has had no request for it
		}
		from, layout := r.unexpired(p.view, d), p.view.Layout()
		for q := (state.ScanQuery{State: id, Range: p.Range, KeysOnly: accumulators}); ; {
			items, next, err := layout.Scan(from, d, &q)
			for i := 0; i < len(items) && err == nil; i++ {
				it := Item{ScanItem: items[i]}
				if accumulators {
					err = it.readAccumulator(layout, from, d)
				}
				if err == nil {
					err = f(it)
				}
			}
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return fmt.Errorf("shard %s: %w", p.view.Group, err)
			}
			if q.Cursor = next; next == nil {
				break
			}
		}
	}
	return nil
}

// Owners returns what a job has stored for its key groups, in order.
func (r *Reader) Owners(ctx context.Context, id engine.FamilyID) (owners []state.GroupOwner, _ error) {
	for _, p := range r.parts {
		d := p.view.Declaration(id)
		for rest := p.Range; d != nil && !rest.Empty(); {
			q := state.Query{State: id, Kind: state.QueryOwners, Group: rest.Lo, Groups: &state.GroupQuery{Groups: rest, At: state.Instant{Range: p.Range}}}
			a, err := p.view.Layout().Read(p.view.Engine(), d, &q)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, fmt.Errorf("shard %s: %w", p.view.Group, err)
			}
			owners, rest.Lo = append(owners, a.Groups.Owners...), a.Groups.Groups.Hi
		}
	}
	return owners, nil
}

// Spans returns those that a job has stored.
func (r *Reader) Spans(id engine.FamilyID) (owner.Spans, error) {
	spans := owner.Spans{}
	for _, p := range r.parts {
		if d := p.view.Declaration(id); d != nil {
			if err := p.view.Layout().EachSpan(p.view.Engine(), d, p.Range, spans.Add); err != nil {
				return nil, fmt.Errorf("shard %s: %w", p.view.Group, err)
			}
		}
	}
	return spans, nil
}

func (r *Reader) unexpired(v *raftfsm.ReadView, d *state.Declaration) engine.Reader {
	if !d.TTL.Used() {
		return v.Engine()
	}
	then, now := d.Hidden(v.ClockMs), d.Hidden(max(v.ClockMs, r.opts.NowMs))
	return &state.Unexpired{Below: v.Engine(), Horizon: func(engine.FamilyID) (uint64, bool) { return now, true },
		Met: func(_ engine.FamilyID, _ []byte, timestamp uint64) {
			r.Expired = r.Expired || then < timestamp && timestamp <= now
		}}
}

// readAccumulator leaves the value nil if the function's result is out of range.
func (it *Item) readAccumulator(layout state.Layout, from engine.Reader, d *state.Declaration) error {
	q := state.Query{State: d.ID, Kind: state.QueryGet, Group: it.Group, Key: it.Key, Namespace: it.Namespace}
	result, err := layout.Read(from, d, &q)
	if err != nil && !errors.Is(err, base.ErrOutOfRange) {
		return err
	}
	q.Kind = state.QueryAccumulator
	accumulator, err := layout.Read(from, d, &q)
	it.Entry.Value, it.Accumulator = result.Value, accumulator.Value
	return err
}

func (r *Reader) readNonKeyed(broadcastMaps, operatorLists []byte) error {
	content, err := nonkeyed.ParseSections(broadcastMaps, operatorLists)
	if err == nil {
		r.NonKeyed, err = content.States()
	}
	return err
}

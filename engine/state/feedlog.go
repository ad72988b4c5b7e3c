package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

// FeedLog is the stored changes of one key group: a row per request, under its shard sequence.
// The row under sequence 0 is the floor, a copy without changes of the newest one that was trimmed.
type FeedLog struct {
	family engine.FamilyID
	prefix []byte
}

// FeedRow is a row with its sequence.
type FeedRow struct {
	Sequence uint64
	feed.Row
}

// FeedLog returns the log of a key group.
func (l Layout) FeedLog(id engine.FamilyID, g keygroup.Group) FeedLog {
	return FeedLog{id, l.GroupKey(g)}
}

func (f FeedLog) key(sequence uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, len(f.prefix)+8), f.prefix...), sequence)
}

func (f FeedLog) parse(value []byte) (FeedRow, error) {
	h, payload, err := engine.ParseHeader(value)
	row := FeedRow{Sequence: h.Sequence}
	if err == nil {
		row.Row, err = feed.ParseRow(payload)
	}
	if err != nil {
		return row, fmt.Errorf("feed %d: %w", f.family, err)
	}
	return row, nil
}

func (f FeedLog) put(tx *engine.Txn, under uint64, row *FeedRow) {
	value := make([]byte, 0, engine.HeaderLen+24+len(row.Changes))
	tx.Put(f.family, f.key(under), row.Append(engine.AppendHeader(value, engine.Header{Codec: CodecVersion, Sequence: row.Sequence})))
}

// Put adds the newest row.
func (f FeedLog) Put(tx *engine.Txn, row *FeedRow) { f.put(tx, row.Sequence, row) }

func (f FeedLog) get(r engine.Reader, sequence uint64) (FeedRow, error) {
	value, found, err := r.Get(f.family, f.key(sequence))
	if err != nil || !found {
		return FeedRow{}, err
	}
	return f.parse(value)
}

// Floor returns the newest row that was trimmed, or a zero one.
func (f FeedLog) Floor(r engine.Reader) (FeedRow, error) { return f.get(r, 0) }

// Last returns the newest row without its changes, or a zero one if there never was any.
func (f FeedLog) Last(r engine.Reader) (FeedRow, error) { return f.one(r, 0, true) }

// Next returns the row after a sequence without its changes, or a zero one.
func (f FeedLog) Next(r engine.Reader, sequence uint64) (FeedRow, error) {
	return f.one(r, sequence+1, false)
}

func (f FeedLog) one(r engine.Reader, from uint64, reverse bool) (found FeedRow, err error) {
	err = f.each(r, from, engine.ScanOptions{Reverse: reverse, Limit: 1}, func(row FeedRow) bool {
		found, found.Changes = row, nil
		return false
	})
	return found, err
}

// After calls visit for the rows after a sequence until it returns false. Their changes are
// valid during the call.
func (f FeedLog) After(r engine.Reader, sequence uint64, visit func(FeedRow) bool) error {
	return f.each(r, sequence+1, engine.ScanOptions{Once: true}, visit)
}

func (f FeedLog) each(r engine.Reader, from uint64, o engine.ScanOptions, visit func(FeedRow) bool) error {
	it := r.Scan(f.family, f.key(from), prefixEnd(f.prefix), o)
	defer it.Close()
	for it.Next() {
		if row, err := f.parse(it.Value()); err != nil || !visit(row) {
			return err
		}
	}
	return it.Err()
}

// trim deletes the rows up to that of a sequence. It does nothing if there is no such row.
func (f FeedLog) trim(tx *engine.Txn, sequence uint64) error {
	floor, err := f.Floor(tx)
	if err != nil || sequence <= floor.Sequence {
		return err
	}
	row, err := f.get(tx, sequence)
	if err != nil || row.Sequence == 0 {
		return err
	}
	tx.DeleteRange(f.family, f.key(floor.Sequence+1), f.key(sequence+1))
	row.Changes = nil
	f.put(tx, 0, &row)
	return nil
}

// FeedStart says where QueryChanges begins.
type FeedStart uint8

// The numbers are those of the gRPC API.
const (
	FeedAtPosition FeedStart = iota
	FeedNow
	FeedOldest
)

// FeedQuery is what QueryChanges reads.
type FeedQuery struct {
	// ID is that of the feed that the reader expects.
	ID    engine.FamilyID
	Start FeedStart
	// Incarnation and Position are for FeedAtPosition.
	Incarnation uint64
	Position    feed.Runs
}

// Change is a change as a reader gets it.
type Change struct {
	Group             keygroup.Group
	Sequence, ClockMs uint64
	feed.Change
}

// place is how far one key group has been read.
type place struct {
	group    keygroup.Group
	sequence uint64
}

// startOf returns where the reader is in each key group.
func startOf(q *GroupQuery, groups keygroup.Range) ([]place, error) {
	lo, hi := uint32(groups.Lo), uint32(groups.Hi)
	runs := q.Feed.Position
	switch {
	case q.At.Feed == 0 || q.Feed.ID != q.At.Feed:
		return nil, feed.Expired(feed.SwitchedOff)
	case q.Feed.Start == FeedNow:
		runs = feed.Runs{{Lo: lo, Hi: hi, Sequence: q.At.Sequence}}
	case q.Feed.Start == FeedOldest:
		runs = feed.Runs{{Lo: lo, Hi: hi}}
	case q.Feed.Incarnation != q.At.Incarnation:
		return nil, feed.Expired(feed.RolledBack)
	case !runs.Cover(lo, hi):
		return nil, base.Invalid("feed_position.runs", "they must ascend and cover key_groups without holes")
	}
	places := make([]place, 0, groups.Len())
	for _, r := range runs.Within(lo, hi) {
		for g := r.Lo; g < r.Hi; g++ {
			places = append(places, place{keygroup.Group(g), r.Sequence})
		}
	}
	return places, nil
}

// readChanges begins with the key groups that are furthest behind, so that none starves.
func (l Layout) readChanges(r engine.Reader, d *Declaration, q *Query, page *budget, a *GroupAnswer) error {
	places, err := startOf(q.Groups, a.Groups)
	if err != nil {
		return err
	}
	slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(a.sequence, b.sequence) })
	at := &q.Groups.At
	for i := range places {
		p := &places[i]
		if p.sequence < at.Sequence && p.sequence < at.Newest(p.group) {
			if err := l.readLog(r, q.Groups, p, page, a); err != nil {
				return err
			}
			if a.More {
				continue
			}
		}
		p.sequence = max(p.sequence, at.Sequence) // a stale replica may be behind the reader
	}
	for i := range a.Changes {
		d.showLate(&a.Changes[i].Change, at.ClockMs)
	}
	slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.group, b.group) })
	for _, p := range places {
		a.Position = a.Position.Add(feed.Run{Lo: uint32(p.group), Hi: uint32(p.group) + 1, Sequence: p.sequence})
	}
	return nil
}

// readLog adds whole rows to the answer, and sets its More once one does not fit.
func (l Layout) readLog(r engine.Reader, q *GroupQuery, p *place, page *budget, a *GroupAnswer) error {
	if a.More && q.Feed.Start != FeedOldest {
		return nil
	}
	log := l.FeedLog(q.At.Feed, p.group)
	switch floor, err := log.Floor(r); {
	case err != nil:
		return err
	case q.Feed.Start == FeedOldest:
		p.sequence = floor.Sequence
	case floor.Sequence > p.sequence: // FD3
		return feed.Expired(fmt.Sprintf("the retention has removed changes of key group %d that were not read; consider a longer or larger one", p.group))
	}
	if a.More {
		return nil
	}
	var failed error
	err := log.After(r, p.sequence, func(row FeedRow) bool {
		before := len(a.Changes)
		row.Changes = bytes.Clone(row.Changes)
		failed = row.Each(func(c feed.Change) { a.Changes = append(a.Changes, Change{p.group, row.Sequence, row.ClockMs, c}) })
		if a.More = before >= page.limit || !page.take(len(row.Changes)+(len(a.Changes)-before)*feed.ChangeBytes); a.More {
			a.Changes = a.Changes[:before]
			return false
		}
		p.sequence = row.Sequence
		return failed == nil
	})
	return cmp.Or(err, failed)
}

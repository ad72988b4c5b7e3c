package state

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

// storedOverhead counts towards MaxProbeBytes for each record, beside its key and value.
const storedOverhead = 64

// IsJoin says whether the operation is one of the joins.
func (o Op) IsJoin() bool { return o == OpJoin || o == OpJoinHashed }

func validateJoin(d *Declaration, m *Mutation) error {
	switch {
	case d.UserKeyType != keygroup.Bytes || d.ValueType != keygroup.Bytes:
		return refuse(base.ErrWrongKind, "op", "a join needs a Map state whose user keys and values are bytes")
	case len(m.Value) != joinfmt.TicketBytes:
		return base.Invalid("value", fmt.Sprintf("give a new ticket of %d bytes", joinfmt.TicketBytes))
	case len(m.Elements) > joinfmt.MaxRecords:
		return tooLarge("records", len(m.Elements), joinfmt.MaxRecords)
	}
	for i, e := range m.Elements {
		r, err := joinfmt.ParseRecord(e)
		if err == nil && len(r.Value) > joinfmt.MaxRecordBytes {
			err = tooLarge("value", len(r.Value), joinfmt.MaxRecordBytes)
		}
		if err != nil {
			return at("records", i, err)
		}
	}
	return nil
}

// storedRecord is a live record of one side.
type storedRecord struct {
	joinfmt.Record
	key    []byte
	header engine.Header
	// Only OpJoinHashed uses these.
	arrival   joinfmt.Arrival
	retracted bool
	// refreshed says that header has a timestamp that is not stored yet.
	refreshed bool
}

// join writes the records and rows of one mutation. How it finds the stored records is up
// to the operation: see plainJoin and hashedJoin.
type join struct {
	tx           *engine.Txn
	d            *Declaration
	stamp        Stamp
	cell, ticket []byte

	page, scratch  []byte
	pages, written int
}

func sideOf(r joinfmt.Record) int { return int(r.Flags & joinfmt.Right) }

// applyJoin joins the records in order and stores the resulting rows under the ticket. It
// does nothing while that ticket has rows.
func applyJoin(tx *engine.Txn, d *Declaration, cell []byte, m *Mutation, st Stamp) error {
	j := join{tx: tx, d: d, stamp: st, cell: slices.Clip(cell), ticket: m.Value}
	if _, repeated, err := d.Live(tx, st.ClockMs).Get(d.ID, j.key(joinfmt.PageKey(j.ticket, 0))); repeated || err != nil {
		return err
	}
	records := make([]joinfmt.Record, len(m.Elements))
	for i, e := range m.Elements {
		var err error
		if records[i], err = joinfmt.ParseRecord(e); err != nil {
			return at("records", i, err)
		}
	}
	if m.Op == OpJoin {
		return (&plainJoin{join: j}).run(records)
	}
	return (&hashedJoin{join: j, refreshes: m.Refreshes && d.TTL.RefreshOnRead}).run(records)
}

func (j *join) key(userKey []byte) []byte {
	return appendPart(append(make([]byte, 0, len(j.cell)+2*len(userKey)+2), j.cell...), userKey)
}

func (j *join) full() bool { return j.written+len(j.page) > joinfmt.MaxResultBytes }

func tooManyRows() error {
	return refuse(base.ErrTooLarge, "records", fmt.Sprintf(
		"they give more than %d MiB of rows or search too many stored records; send fewer at once, or use a finer key", joinfmt.MaxResultBytes>>20))
}

func foreignEntry() error {
	return base.Invalid("key", "it has a map entry that no join has written; remove that, or use another state")
}

// read copies the record that a scan stands on, and adds its size to *probed.
func (j *join) read(it engine.Iterator, probed *int) (*storedRecord, error) {
	if *probed += storedOverhead + len(it.Key()) + len(it.Value()); *probed > joinfmt.MaxProbeBytes {
		return nil, refuse(base.ErrTooLarge, "key", fmt.Sprintf("it has more than %d MiB of records; clear it, and use a TTL or a finer key", joinfmt.MaxProbeBytes>>20))
	}
	n, both := len(it.Key()), slices.Concat(it.Key(), it.Value())
	h, payload, err := engine.ParseHeader(both[n:])
	if err != nil {
		return nil, fmt.Errorf("joining in state %d: %w", j.d.ID, err)
	}
	r, err := joinfmt.ParseRecord(payload)
	if err != nil || r.Tag() != both[len(j.cell)] || len(r.Value) > joinfmt.MaxRecordBytes {
		return nil, foreignEntry()
	}
	return &storedRecord{Record: r, key: both[:n], header: h}, nil
}

// timeOf is the TTL timestamp of a record that arrives.
func (j *join) timeOf(r joinfmt.Record) uint64 {
	if j.d.TTL.EventTime && r.Timestamp != 0 {
		return j.d.Expiry.Timestamp(&j.d.TTL, j.stamp.ClockMs, r.Timestamp)
	}
	return j.stamp.timestamp
}

// insert adds the rows of a record and stores it. It returns nil if it was not stored.
func (j *join) insert(r joinfmt.Record, userKey []byte, partners []*storedRecord) *storedRecord {
	s := &storedRecord{Record: r, key: j.key(userKey), header: header(j.d, j.stamp, 0)}
	s.Timestamp, s.header.TimestampMs = 0, j.timeOf(r)
	for _, p := range partners {
		j.setPadded(p, false)
		j.emit(r, p.Value, false)
	}
	if s.Flags &^= joinfmt.Padded; len(partners) == 0 && r.Has(joinfmt.Outer) {
		s.Flags |= joinfmt.Padded
		j.emit(r, nil, false)
	}
	// A record that arrives expired finds partners, but no later record finds it.
	if ts := s.header.TimestampMs; ts != 0 && ts <= j.d.Horizon(j.stamp.ClockMs) {
		return nil
	}
	j.store(s)
	return s
}

// remove deletes a record and retracts its rows. last says that its side has no other.
func (j *join) remove(s *storedRecord, partners []*storedRecord, last bool) {
	if s.Has(joinfmt.Padded) {
		j.emit(s.Record, nil, true)
	}
	j.tx.Delete(j.d.ID, s.key)
	for _, p := range partners {
		j.emit(s.Record, p.Value, true)
		j.setPadded(p, last)
	}
}

// setPadded adds or retracts the row of an outer record without a partner.
func (j *join) setPadded(s *storedRecord, padded bool) {
	if s.Has(joinfmt.Outer) && s.Has(joinfmt.Padded) != padded {
		s.Flags ^= joinfmt.Padded
		j.emit(s.Record, nil, !padded)
		j.store(s)
	}
}

func (j *join) store(s *storedRecord) {
	s.header.Sequence = j.stamp.Sequence
	j.put(s)
}

func (j *join) put(s *storedRecord) {
	j.scratch = s.Append(engine.AppendHeader(j.scratch[:0], s.header))
	j.tx.Put(j.d.ID, s.key, j.scratch)
}

func (j *join) emit(r joinfmt.Record, partner []byte, retract bool) {
	if j.full() {
		return
	}
	if len(j.page) >= joinfmt.PageBytes {
		j.page = joinfmt.AppendMore(j.page)
		j.storePage()
	}
	if r.Has(joinfmt.Right) {
		j.page = joinfmt.AppendRow(j.page, partner, r.Value, retract)
	} else {
		j.page = joinfmt.AppendRow(j.page, r.Value, partner, retract)
	}
}

// storePage writes the page without a timestamp, so that it never expires.
func (j *join) storePage() {
	j.scratch = appendValue(j.scratch[:0], j.d, Stamp{Sequence: j.stamp.Sequence}, 0, j.page)
	j.tx.Put(j.d.ID, j.key(joinfmt.PageKey(j.ticket, j.pages)), j.scratch)
	j.pages, j.written, j.page = j.pages+1, j.written+len(j.page), j.page[:0]
}

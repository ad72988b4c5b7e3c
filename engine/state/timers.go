package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/keygroup"
)

// Timers are rows in the order of key group and time
// (docs/formats/timers.md). Nothing remembers where the last read ended, so a timer that is
// set in the past is the next one.

const cursorTimers = 'T'

// Timer is one element of a set of timers.
type Timer struct {
	Group     keygroup.Group
	Key       []byte
	Namespace Namespace
	TimeMs    uint64
	// Version is the shard sequence at which it was last set.
	Version uint64
	// Partition is that of the source whose worker has set it, or 0.
	Partition uint32
}

// IsTimers reports whether the kind is a set of timers.
func (k Kind) IsTimers() bool { return k == KindEventTimers || k == KindProcessingTimers }

// IsTimer reports whether the operation is on a timer.
func (o Op) IsTimer() bool { return o >= OpTimerSet && o <= OpTimerConsume }

// TimerValue is the Value of an operation on a timer. Only OpTimerConsume has a version.
func TimerValue(timeMs, version uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 16), timeMs)
	if version != 0 {
		b = binary.BigEndian.AppendUint64(b, version)
	}
	return b
}

// PartitionTimerValue is the Value of an OpTimerSet with a partition above 0.
func PartitionTimerValue(timeMs uint64, partition uint32) []byte {
	return binary.BigEndian.AppendUint32(TimerValue(timeMs, 0), partition)
}

// OfPartition reports whether the mutation stores a span or a timer's partition, which needs cluster version 5.
func (m *Mutation) OfPartition() bool {
	return m.Op == OpSpan || m.Op == OpTimerSet && len(m.Value) == 8+4
}

func validateTime(field string, ms uint64) error {
	if ms > ttl.MaxEventTimeMs {
		return base.Invalid(field, "use milliseconds since 1970, up to the year 9999")
	}
	return nil
}

func validateTimer(m *Mutation) error {
	if len(m.Value) != 8 && (len(m.Value) != 16 || m.Op != OpTimerConsume) && !m.OfPartition() {
		return base.Invalid("time_ms", "give the timer's time, and a version only to consume it")
	}
	return validateTime("time_ms", binary.BigEndian.Uint64(m.Value))
}

func (l Layout) timersFrom(g keygroup.Group, timeMs uint64) []byte {
	return binary.BigEndian.AppendUint64(l.GroupKey(g), timeMs)
}

func (l Layout) applyTimer(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) error {
	timeMs := binary.BigEndian.Uint64(m.Value)
	key := appendNamespace(appendPart(l.timersFrom(m.Group, timeMs), m.Key), m.Namespace)
	if m.Op == OpTimerSet {
		tx.Put(d.ID, key, appendValue(nil, d, st, 0, m.Value[8:]))
		return nil
	}
	if m.Op == OpTimerConsume {
		if err := checkConsumable(tx, d, key, m, st.ClockMs); err != nil {
			return err
		}
	}
	tx.Delete(d.ID, key)
	return nil
}

func checkConsumable(r engine.Reader, d *Declaration, key []byte, m *Mutation, clockMs uint64) error {
	raw, found, err := r.Get(d.ID, key)
	if err != nil {
		return err
	}
	if !found {
		return refuse(base.ErrPrecondition, "time_ms", "the timer was consumed or deleted meanwhile; ask for the due timers again")
	}
	switch s, err := parseStored(d, raw); {
	case err != nil:
		return err
	case len(m.Value) > 8 && s.version != binary.BigEndian.Uint64(m.Value[8:]):
		return refuse(base.ErrPrecondition, "version", "the timer was set again meanwhile; ask for the due timers again")
	case d.Kind == KindProcessingTimers && binary.BigEndian.Uint64(m.Value) > clockMs:
		return refuse(base.ErrPrecondition, "time_ms", "the timer is not due by the shard's clock; wait for it, or delete it")
	}
	return nil
}

func (l Layout) parseTimer(d *Declaration, key, value []byte) (t Timer, err error) {
	n, err := l.cellLen(key)
	if err != nil || len(key) < n+8 {
		return t, fmt.Errorf("reading a timer of state %d: %w", d.ID, base.ErrCorrupt)
	}
	k, err := l.ParseKey(KindValue, slices.Concat(key[:keygroup.PrefixLen(l.M)], key[n+8:]))
	if err != nil {
		return t, fmt.Errorf("reading a timer of state %d: %w", d.ID, err)
	}
	s, err := parseStored(d, value)
	t = Timer{Group: k.Group, Key: k.Key, Namespace: k.Namespace, TimeMs: binary.BigEndian.Uint64(key[n:]),
		Version: s.version}
	if len(s.payload) == 4 {
		t.Partition = binary.BigEndian.Uint32(s.payload)
	}
	return t, err
}

// eachTimer calls f for up to limit timers in [lo, hi), until it returns false.
func (l Layout) eachTimer(r engine.Reader, d *Declaration, lo, hi []byte, limit int, f func(t Timer, key []byte) bool) error {
	it := r.Scan(d.ID, lo, hi, engine.ScanOptions{Limit: limit})
	defer it.Close()
	for it.Next() {
		t, err := l.parseTimer(d, it.Key(), it.Value())
		if err != nil || !f(t, it.Key()) {
			return err
		}
	}
	return it.Err()
}

// firstTimers returns the earliest timer of each key group that has any, earliest first.
func (l Layout) firstTimers(r engine.Reader, d *Declaration, groups keygroup.Range) (first []Timer, err error) {
	for more := true; more && err == nil && !groups.Empty(); {
		lo, hi := l.GroupBounds(groups)
		more = false
		err = l.eachTimer(r, d, lo, hi, 1, func(t Timer, _ []byte) bool {
			first, groups.Lo, more = append(first, Timer{Group: t.Group, TimeMs: t.TimeMs}), t.Group+1, true
			return false
		})
	}
	slices.SortStableFunc(first, byTime)
	return first, err
}

// FirstTimerMs returns the time of the earliest timer in some key groups, at least 1, or 0 if there is none.
func (l Layout) FirstTimerMs(r engine.Reader, d *Declaration, groups keygroup.Range) (uint64, error) {
	first, err := l.firstTimers(r, d, groups)
	if err != nil || len(first) == 0 {
		return 0, err
	}
	return max(slices.MinFunc(first, byTime).TimeMs, 1), nil
}

func byTime(a, b Timer) int { return cmp.Compare(a.TimeMs, b.TimeMs) }

func validateDueTimers(d *Declaration, g *GroupQuery) error {
	switch {
	case d.Kind == KindProcessingTimers && g.WatermarkMs != nil:
		return base.Invalid("watermark_ms", "timers in processing time follow the shard's clock; leave it out")
	case d.Kind == KindProcessingTimers:
		return nil
	case g.WatermarkMs == nil:
		return base.Invalid("watermark_ms", "give the worker's watermark")
	}
	return validateTime("watermark_ms", *g.WatermarkMs)
}

// nowMs is the time up to which timers are due.
func (g *GroupQuery) nowMs() uint64 {
	if g.WatermarkMs != nil {
		return *g.WatermarkMs
	}
	return g.At.ClockMs
}

// readDueTimers shares the page among the key groups, so that a burst in one starves no other.
func (l Layout) readDueTimers(r engine.Reader, d *Declaration, q *Query, page *budget, a *GroupAnswer) error {
	now := q.Groups.nowMs()
	first, err := l.firstTimers(r, d, a.Groups)
	if err != nil {
		return err
	}
	if due := slices.IndexFunc(first, func(t Timer) bool { return t.TimeMs > now }); due >= 0 {
		first, a.NextMs = first[:due], first[due].TimeMs
	}
	for i, head := range first {
		share := max((page.limit-page.items)/(len(first)-i), 1)
		left, full := share, false
		err := l.eachTimer(r, d, l.timersFrom(head.Group, head.TimeMs), l.timersFrom(head.Group, now+1), share+1, func(t Timer, key []byte) bool {
			if full = left > 0 && !page.take(len(key)+32); full || left == 0 {
				a.More = true
				return false
			}
			a.Timers, left = append(a.Timers, t), left-1
			return true
		})
		if err != nil {
			return err
		}
		if full {
			break
		}
	}
	slices.SortStableFunc(a.Timers, byTime)
	return nil
}

// scanTimers is Scan for a set of timers. An item's value is the time, as an int64.
func (l Layout) scanTimers(r engine.Reader, d *Declaration, q *ScanQuery) (items []ScanItem, next []byte, err error) {
	lo, hi := l.GroupBounds(q.Range)
	if len(q.Cursor) > 0 {
		place, err := cutCursor(q.Cursor, cursorTimers)
		if err != nil {
			return nil, nil, err
		}
		if bytes.Compare(place, lo) < 0 || bytes.Compare(place, hi) >= 0 {
			return nil, nil, badCursor()
		}
		lo = after(place)
	}
	page := newBudget(q.Limit, q.PageBytes)
	last := []byte{cursorVersion, cursorTimers}
	err = l.eachTimer(r, d, lo, hi, page.limit+1, func(t Timer, key []byte) bool {
		if !page.take(len(key)) {
			next = last
			return false
		}
		if last = append(last[:2], key...); !q.Filter || t.Namespace.equal(q.Namespace) {
			value := binary.BigEndian.AppendUint64(nil, t.TimeMs|1<<63)
			items = append(items, ScanItem{Group: t.Group, Key: t.Key, Namespace: t.Namespace, Entry: Entry{Value: value, Version: t.Version}})
		}
		return true
	})
	return items, next, err
}

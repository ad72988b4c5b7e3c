package state

import (
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	// clearPointLimit is the largest number of entries that a clear deletes one by
	// one. Above it one DeleteRange is written: many small range tombstones make
	// every later seek slow, and many point tombstones in one place do too, so
	// each is used where it is the lesser evil. A clear therefore reads at most
	// clearPointLimit+1 keys, however large the list or map is.
	clearPointLimit = 128

	// MaxMergeElements and MaxMergeBytes bound what one mergeNamespaces of lists
	// copies, and with it the size of its batch; beyond them it is refused.
	MaxMergeElements = 1_000_000
	MaxMergeBytes    = 64 << 20
)

// Apply does one mutation on tx. A mutation that is refused has written nothing
// (ST4); the error names the field. It repeats ValidateMutation, because a
// declaration may have changed between proposal and apply (rule W1).
//
// st.Sequence must be larger than that of every earlier mutation of the shard,
// also within one request: it is the version of what is written, and the order
// of list elements.
func (l Layout) Apply(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) error {
	if err := l.ValidateMutation(d, m); err != nil {
		return err
	}
	st.timestamp = d.Expiry.Timestamp(&d.TTL, st.ClockMs, m.Timestamp)
	mark := tx.Mark()
	if err := l.apply(tx, d, m, st); err != nil {
		tx.Rollback(mark)
		return err
	}
	return nil
}

// ApplyMeasured is Apply, and returns how many bytes the mutation has added to the batch.
// The number is the same on every replica: it leaves out deletions of expired values.
func (l Layout) ApplyMeasured(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) (int, error) {
	before := len(tx.Batch().Bytes())
	st.dropped = new(int)
	if err := l.Apply(tx, d, m, st); err != nil {
		return 0, err
	}
	return len(tx.Batch().Bytes()) - before - *st.dropped, nil
}

func (l Layout) apply(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) error {
	if m.Op == OpValuePut && (d.Kind == KindValue || !d.TTL.Used()) {
		l.putValue(tx, d, m, st)
		return nil
	}
	cell := l.cell(m.Group, m.Key, m.Namespace)
	switch m.Op {
	case OpValuePut:
		return replaceAccumulator(tx, d, cell, m.Value, st)
	case OpClear:
		return l.clear(tx, d, cell)
	case OpListUpdate:
		if err := l.clear(tx, d, cell); err != nil {
			return err
		}
		appendElements(tx, d, cell, m.Elements, st)
	case OpListAdd:
		appendElements(tx, d, cell, m.Elements, st)
	case OpMapPut, OpMapRemove:
		applyEntries(tx, d, cell, m, st)
	case OpAdd:
		return applyAdd(tx, d, cell, m.Elements, st)
	case OpMergeAccumulator:
		return applyAccumulator(tx, d, cell, m.Value, st)
	case OpJoin, OpJoinHashed:
		return applyJoin(tx, d, cell, m, st)
	case OpBranch:
		return l.applyBranchCall(tx, cell, m, st)
	case OpMapRemoveRange:
		lo, hi := removedRange(m).within(cell)
		return removeBetween(tx, d, lo, hi)
	case OpListDropFirst, OpListKeepLast:
		return trimList(tx, d, cell, m, st.ClockMs)
	case OpTimerSet, OpTimerDelete, OpTimerConsume:
		return l.applyTimer(tx, d, m, st)
	case OpSpan:
		return l.applySpan(tx, d, m, st)
	case OpFeedTrim:
		return l.FeedLog(d.ID, m.Group).trim(tx, binary.BigEndian.Uint64(m.Value))
	case OpMergeNamespaces:
		if d.Kind == KindList {
			return l.mergeLists(tx, d, cell, m, st)
		}
		return l.mergeAccumulators(tx, d, cell, m, st)
	}
	return nil
}

// putValue is the most common write, so it allocates nothing for a small key and value.
func (l Layout) putValue(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) {
	var key [96]byte
	var value [256]byte
	cell := appendNamespace(l.keyPrefix(key[:0], m.Group, m.Key), m.Namespace)
	tx.Put(d.ID, cell, appendValue(value[:0], d, st, 0, m.Value))
}

// header builds the header of a value that is written now.
func header(d *Declaration, st Stamp, flags byte) engine.Header {
	return engine.Header{Flags: flags, Codec: d.CodecVersion, Sequence: st.Sequence, TimestampMs: st.timestamp}
}

func appendValue(dst []byte, d *Declaration, st Stamp, flags byte, payload []byte) []byte {
	if dst == nil {
		dst = make([]byte, 0, engine.HeaderLen+len(payload))
	}
	return append(engine.AppendHeader(dst, header(d, st, flags)), payload...)
}

// clear removes all that is under a cell.
func (l Layout) clear(tx *engine.Txn, d *Declaration, cell []byte) error {
	if d.Kind != KindList && d.Kind != KindMap {
		tx.Delete(d.ID, cell)
		return nil
	}
	return removeBetween(tx, d, cell, prefixEnd(cell))
}

// removeBetween removes the entries in [lo, hi).
func removeBetween(tx *engine.Txn, d *Declaration, lo, hi []byte) error {
	it := tx.Scan(d.ID, lo, hi, engine.ScanOptions{KeysOnly: true, Limit: clearPointLimit + 1})
	defer it.Close()
	var keys [][]byte
	for it.Next() {
		if len(keys) == clearPointLimit {
			tx.DeleteRange(d.ID, lo, hi)
			return nil
		}
		keys = append(keys, append([]byte(nil), it.Key()...))
	}
	if err := it.Err(); err != nil {
		return fmt.Errorf("clearing state %d: %w", d.ID, err)
	}
	for _, k := range keys {
		tx.Delete(d.ID, k)
	}
	return nil
}

func appendElements(tx *engine.Txn, d *Declaration, cell []byte, elements [][]byte, st Stamp) {
	var value []byte
	for i, e := range elements {
		value = appendValue(value[:0], d, st, 0, e)
		// Txn copies keys, so the cell's spare room serves every element.
		tx.Put(d.ID, appendElement(cell, st.Sequence, uint32(i)), value)
	}
}

// applyEntries puts or removes in order: of equal user keys the last one counts.
func applyEntries(tx *engine.Txn, d *Declaration, cell []byte, m *Mutation, st Stamp) {
	var value []byte
	for i := range m.Entries {
		e := &m.Entries[i]
		key := appendPart(cell, e.UserKey)
		if m.Op == OpMapRemove {
			tx.Delete(d.ID, key)
			continue
		}
		var flags byte
		if e.Null {
			flags = engine.FlagNull
		}
		value = appendValue(value[:0], d, st, flags, e.Value)
		tx.Put(d.ID, key, value)
	}
}

func applyAdd(tx *engine.Txn, d *Declaration, cell []byte, elements [][]byte, st Stamp) error {
	if len(elements) == 0 {
		return nil
	}
	f, err := functionOf(d)
	if err != nil {
		return refuse(err, "function", "")
	}
	// With a TTL the old accumulator is read: a merge operand cannot tell whether it
	// has expired, or whether compaction has removed it on this replica.
	if f.mode != foldRead && !d.TTL.Used() {
		operand, err := f.fold(nil, elements)
		if err != nil {
			return err
		}
		if f.mode == foldMerge {
			tx.Merge(d.ID, cell, appendValue(nil, d, st, 0, operand))
		} else {
			tx.Put(d.ID, cell, appendValue(nil, d, st, 0, operand))
		}
		return nil
	}
	from, acc, err := getAccumulator(tx, d, cell, st.ClockMs)
	if err != nil {
		return err
	}
	if acc, err = f.fold(acc, elements); err != nil {
		return err
	}
	return putAccumulator(tx, d, cell, foldedHeader(header(d, st, 0), from), acc)
}

// getAccumulator returns the accumulator under cell, nil if absent or expired.
func getAccumulator(r engine.Reader, d *Declaration, cell []byte, clockMs uint64) (engine.Header, []byte, error) {
	raw, ok, err := r.Get(d.ID, cell)
	if err != nil || !ok || engine.Expired(raw, d.Horizon(clockMs)) {
		return engine.Header{}, nil, err
	}
	h, acc, err := engine.ParseHeader(raw)
	if err != nil {
		return h, nil, fmt.Errorf("reading accumulator of state %d: %w", d.ID, err)
	}
	return h, acc, nil
}

func putAccumulator(tx *engine.Txn, d *Declaration, cell []byte, h engine.Header, acc []byte) error {
	if len(acc) > MaxValueBytes {
		return refuse(fmt.Errorf("%w: the accumulator would have %d bytes, at most %d", base.ErrTooLarge, len(acc), MaxValueBytes),
			"elements", "clear the state or use another function")
	}
	value := engine.AppendHeader(make([]byte, 0, engine.HeaderLen+len(acc)), h)
	tx.Put(d.ID, cell, append(value, acc...))
	return nil
}

// mergeAccumulators folds the sources left to right, then f(folded, target). A
// source named twice is absent the second time, since the first removed it.
func (l Layout) mergeAccumulators(tx *engine.Txn, d *Declaration, target []byte, m *Mutation, st Stamp) error {
	f, err := functionOf(d)
	if err != nil {
		return refuse(err, "function", "")
	}
	var folded []byte
	h := header(d, st, 0)
	for i, s := range m.Sources {
		cell := l.cell(m.Group, m.Key, s)
		from, acc, err := getAccumulator(tx, d, cell, st.ClockMs)
		if err != nil {
			return err
		}
		if acc == nil {
			continue
		}
		if folded, err = f.combineBounded(folded, acc); err != nil {
			return at("sources", i, err)
		}
		h = foldedHeader(h, from)
		tx.Delete(d.ID, cell)
	}
	if folded == nil {
		return nil
	}
	from, acc, err := getAccumulator(tx, d, target, st.ClockMs)
	if err != nil {
		return err
	}
	if folded, err = f.combineBounded(folded, acc); err != nil {
		return err
	}
	h = foldedHeader(h, from)
	return putAccumulator(tx, d, target, h, folded)
}

// mergeLists appends the elements of each source, in order, behind the target's
// own, and removes the sources. Each element keeps its timestamp.
func (l Layout) mergeLists(tx *engine.Txn, d *Declaration, target []byte, m *Mutation, st Stamp) error {
	var index uint32
	total := 0
	for i, s := range m.Sources {
		source := l.cell(m.Group, m.Key, s)
		copied := false
		it := d.Live(tx, st.ClockMs).Scan(d.ID, source, prefixEnd(source), engine.ScanOptions{})
		for it.Next() {
			h, payload, err := engine.ParseHeader(it.Value())
			if err != nil {
				it.Close()
				return fmt.Errorf("merging lists of state %d: %w", d.ID, err)
			}
			if total += len(payload); index == MaxMergeElements || total > MaxMergeBytes {
				it.Close()
				return at("sources", i, refuse(base.ErrTooLarge, "",
					fmt.Sprintf("a merge copies at most %d elements and %d bytes", MaxMergeElements, MaxMergeBytes)))
			}
			h.Sequence = st.Sequence
			value := engine.AppendHeader(make([]byte, 0, engine.HeaderLen+len(payload)), h)
			tx.Put(d.ID, appendElement(target, st.Sequence, index), append(value, payload...))
			index++
			copied = true
		}
		err := it.Err()
		it.Close()
		if err != nil {
			return fmt.Errorf("merging lists of state %d: %w", d.ID, err)
		}
		if copied {
			if err := l.clear(tx, d, source); err != nil {
				return err
			}
		}
	}
	return nil
}

package state

import (
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// maxFolded bounds the number of elements that a merged accumulator stands for. Adds
// cannot reach it. Without it, an imported count could overflow and look like corruption.
const maxFolded = 1 << 60

// validateAccumulator checks an accumulator from a client. A bad one is invalid input,
// and must not be reported as corruption of the replica.
func validateAccumulator(d *Declaration, acc []byte) error {
	if len(acc) > MaxValueBytes {
		return tooLarge("value", len(acc), MaxValueBytes)
	}
	f, err := functionOf(d)
	if err != nil {
		return refuse(err, "function", "")
	}
	if f.verify(acc) != nil || !f.plausible(acc) {
		return base.Invalid("value", fmt.Sprintf("it is not an accumulator of %s over %s; take it from a state with the same declaration", f, d.ValueType))
	}
	return nil
}

// plausible checks what verify takes on trust in a stored accumulator.
func (f *Function) plausible(acc []byte) bool {
	switch a := f.accumulator.(type) {
	case sumInt: // what maxFolded elements can add up to
		high := int64(binary.BigEndian.Uint64(acc))
		return -maxFolded <= high && high <= maxFolded
	case meanInt, meanFloat:
		return binary.BigEndian.Uint64(acc[len(acc)-8:]) <= maxFolded
	case varianceInt, varianceFloat:
		return binary.BigEndian.Uint64(acc) <= maxFolded
	case quantiles:
		s, err := a.decode(acc)
		var total uint64
		for _, b := range s.bins {
			total += b.count
		}
		return err == nil && total <= maxFolded
	case topK:
		counters, err := a.decode(acc)
		for _, c := range counters {
			if c.count > maxFolded || keygroup.Validate(a.t, c.element) != nil {
				return false
			}
		}
		return err == nil
	}
	return true
}

// combineBounded is Combine within maxFolded.
func (f *Function) combineBounded(a, b []byte) ([]byte, error) {
	acc, err := f.Combine(a, b)
	if err == nil && a != nil && b != nil && !f.plausible(acc) {
		return nil, refuse(base.ErrTooLarge, "", "an accumulator holds at most 2^60 elements")
	}
	return acc, err
}

// applyAccumulator merges acc behind what the cell holds, as if its elements were added.
func applyAccumulator(tx *engine.Txn, d *Declaration, cell, acc []byte, st Stamp) error {
	f, err := functionOf(d)
	if err != nil {
		return refuse(err, "function", "")
	}
	from, old, err := getAccumulator(tx, d, cell, st.ClockMs)
	if err != nil {
		return err
	}
	if acc == nil {
		acc = []byte{} // empty, not absent
	}
	if acc, err = f.combineBounded(old, acc); err != nil {
		return err
	}
	return putAccumulator(tx, d, cell, foldedHeader(header(d, st, 0), from), acc)
}

package state

import (
	"bytes"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// No accumulator that is accepted from a client looks corrupt after adds and merges.
func FuzzImportedAccumulator(f *testing.F) {
	one := [][]byte{appendInt64(nil, 1)}
	var states []*Declaration
	for _, typ := range []keygroup.Type{keygroup.Int64, keygroup.Float64} {
		for _, name := range []string{"count", "sum", "max", "mean", "variance", "distinct", "quantiles(0.5)", "topk(1)"} {
			d := &Declaration{Kind: KindAggregating, ValueType: typ, Function: name}
			fn, err := functionOf(d)
			if err != nil {
				f.Fatal(err)
			}
			acc, err := fn.Fold(nil, one)
			if err = errors.Join(err, validateAccumulator(d, acc)); err != nil {
				f.Fatal(name, err)
			}
			f.Add(uint8(len(states)), acc)
			f.Add(uint8(len(states)), bytes.Repeat([]byte{0xff}, len(acc)))
			states = append(states, d)
		}
	}
	f.Fuzz(func(t *testing.T, which uint8, acc []byte) {
		d := states[int(which)%len(states)]
		if err := validateAccumulator(d, acc); err != nil {
			if !errors.Is(err, base.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		fn, _ := functionOf(d)
		for range 70 {
			added, err := fn.Fold(acc, one)
			if err = errors.Join(err, fn.verify(added)); err != nil {
				t.Fatal(err)
			}
			if _, err := fn.Result(acc); err != nil && !errors.Is(err, base.ErrOutOfRange) {
				t.Fatal(err)
			}
			if acc, err = fn.combineBounded(acc, acc); errors.Is(err, base.ErrTooLarge) {
				return
			} else if err != nil {
				t.Fatal(err)
			}
		}
	})
}

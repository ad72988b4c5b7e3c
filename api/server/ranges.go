package server

import (
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

// keyRange converts a range, which may be nil, with its prefix folded into the bounds.
func keyRange(w *keelstatepb.KeyRange) (state.KeyRange, *base.Error) {
	if w == nil {
		return state.KeyRange{}, nil
	}
	r := state.KeyRange{Lower: w.GetLower(), Upper: w.GetUpper()}
	for _, part := range []state.KeyRange{r, {Lower: w.GetPrefix()}} {
		if err := part.Validate(); err != nil {
			return r, asError(err)
		}
	}
	return r.WithPrefix(w.GetPrefix()), nil
}

// narrowKeyScan gives the scan of one list or map its range and direction.
func narrowKeyScan(q *state.Query, r *keelstatepb.ScanRequest) error {
	if r.GetKeyRange() == nil && !r.GetReverse() {
		return nil
	}
	if q == nil {
		return base.Invalid("key_range", "only the scan of one key has bounds and a direction; set filter_key")
	}
	var err *base.Error
	if q.Range, err = keyRange(r.GetKeyRange()); err != nil {
		return err
	}
	q.Kind, q.Reverse = state.QueryRange, r.GetReverse()
	return nil
}

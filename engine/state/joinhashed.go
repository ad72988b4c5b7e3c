package state

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// hashedJoin applies one OpJoinHashed. It gives the rows of an OpJoin, but reads only the
// records that it retracts or pairs; joinlookup.go finds them.
type hashedJoin struct {
	join
	sides [2]joinSide
	// searched and loaded are the bytes read for retractions and for partners.
	searched, loaded  int
	moved, movedBytes int
	// expired are engine keys that the present scan has stepped over.
	expired [][]byte
	dropped int
	// refreshes says that finding a partner restarts its TTL; see joinrefresh.go.
	refreshes bool
}

// joinSide is what a mutation knows of the left or the right records.
type joinSide struct {
	// wanted has the values that the mutation retracts. candidates has their records by
	// engine key, so that a record has one copy when all is loaded too.
	wanted     map[string]*wantedValue
	candidates map[string]*storedRecord

	// all has the records in order of arrival, once a record of the other side needs them.
	all    []*storedRecord
	loaded bool
	// Once the side is counted, either it has a lasting record, which this mutation does
	// not retract, or size is the number of its records.
	counted, lasting bool
	size             int
}

// wantedValue is a value with the records that its retractions take, oldest first.
type wantedValue struct {
	joinfmt.Record
	retractions int
	records     []*storedRecord
}

func (side *joinSide) offer(w *wantedValue, s *storedRecord) {
	w.records, side.candidates[string(s.key)] = append(w.records, s), s
}

func (j *hashedJoin) run(records []joinfmt.Record) error {
	for side := range j.sides {
		if err := j.findCandidates(side, records); err != nil {
			return err
		}
	}
	for i, r := range records {
		var err error
		if r.Has(joinfmt.Retract) {
			err = j.retract(r, i)
		} else {
			err = j.add(r, joinfmt.ArrivalOf(j.stamp.Sequence, i))
		}
		if err != nil {
			return err
		}
		if j.full() {
			return tooManyRows()
		}
	}
	j.storeRefreshed()
	j.storePage()
	return nil
}

func (j *hashedJoin) add(r joinfmt.Record, a joinfmt.Arrival) error {
	partners, err := j.all(1 - sideOf(r))
	if err != nil {
		return err
	}
	j.refresh(partners, r)
	s := j.insert(r, r.HashedKey(a), partners)
	if s == nil {
		return nil
	}
	own := &j.sides[sideOf(r)]
	s.arrival = a
	own.size++
	if own.loaded {
		own.all = append(own.all, s)
	}
	if w := own.wanted[string(r.Value)]; w != nil {
		own.offer(w, s)
	}
	return nil
}

// retract removes the oldest equal record. If there is none, it may have expired.
func (j *hashedJoin) retract(r joinfmt.Record, index int) error {
	own := &j.sides[sideOf(r)]
	w := own.wanted[string(r.Value)]
	if len(w.records) == 0 {
		if r.Has(joinfmt.MustMatch) {
			return refuse(base.ErrNotFound, fmt.Sprintf("records[%d]", index), "no stored record has these bytes")
		}
		return nil
	}
	partners, err := j.all(1 - sideOf(r))
	if err != nil {
		return err
	}
	// Only an outer partner needs to know whether this is the side's last record.
	if !own.counted && slices.ContainsFunc(partners, func(p *storedRecord) bool { return p.Has(joinfmt.Outer) }) {
		if err := j.count(sideOf(r)); err != nil {
			return err
		}
	}
	j.refresh(partners, r)
	s := w.records[0]
	w.records, s.retracted = w.records[1:], true
	own.size--
	j.remove(s, partners, own.counted && !own.lasting && own.size == 0)
	return nil
}

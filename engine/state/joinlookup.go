package state

import (
	"bytes"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// maxDroppedRecords bounds the expired records that one join deletes.
const maxDroppedRecords = 8192

// findCandidates finds the records that the retractions of a side will take. Equal
// retractions share one scan; separate ones would each step over the deletions before them.
func (j *hashedJoin) findCandidates(side int, records []joinfmt.Record) error {
	own := &j.sides[side]
	var values []*wantedValue // in the order of the records, unlike the map
	retractions := 0
	for _, r := range records {
		if !r.Has(joinfmt.Retract) || sideOf(r) != side {
			continue
		}
		if own.wanted == nil {
			own.wanted, own.candidates = map[string]*wantedValue{}, map[string]*storedRecord{}
		}
		w := own.wanted[string(r.Value)]
		if w == nil {
			w = &wantedValue{Record: r}
			own.wanted[string(r.Value)], values = w, append(values, w)
		}
		w.retractions++
		retractions++
	}
	if retractions == 0 {
		return nil
	}
	if err := j.searchPlain(side, retractions); err != nil {
		return err
	}
	for _, w := range values {
		hashed, err := j.searchHashed(w)
		if err != nil {
			return err
		}
		// Either kind of key may have the older record, because records are moved.
		found := append(w.records, hashed...)
		slices.SortStableFunc(found, byArrival)
		w.records = nil
		for _, s := range found[:min(len(found), w.retractions)] {
			own.offer(w, s)
		}
	}
	return nil
}

// searchPlain looks through the records that OpJoin has stored until each retraction has
// one. Those that it passes move to hashed keys, so that later mutations need not.
func (j *hashedJoin) searchPlain(side, missing int) error {
	tag := joinfmt.TagLeft + byte(side)
	return j.scan(j.prefix([]byte{tag}), j.prefix(joinfmt.PlainEnd(tag)), 0, &j.searched, func(s *storedRecord) bool {
		if w := j.sides[side].wanted[string(s.Value)]; w != nil && len(w.records) < w.retractions {
			w.records = append(w.records, s)
			missing--
		} else if j.moved < joinfmt.MaxMovedRecords && j.movedBytes < joinfmt.MaxMovedBytes {
			j.moved, j.movedBytes = j.moved+1, j.movedBytes+len(s.key)+len(s.Value)
			j.tx.Delete(j.d.ID, s.key)
			s.key = j.key(s.HashedKey(s.arrival))
			j.put(s)
		}
		return missing > 0
	})
}

// searchHashed returns the oldest records of a value under hashed keys, one for each retraction.
func (j *hashedJoin) searchHashed(w *wantedValue) (found []*storedRecord, err error) {
	lo := j.prefix(w.HashedPrefix())
	collision := false
	visit := func(s *storedRecord) bool {
		if bytes.Equal(s.Value, w.Value) {
			found = append(found, s)
		} else {
			collision = true
		}
		return len(found) < w.retractions
	}
	// An arrival starts with a byte below 0xFF.
	hi := append(slices.Clip(lo), 0xFF)
	if err = j.scan(lo, hi, w.retractions, &j.searched, visit); err == nil && collision {
		found = nil // another value has used up some of the limit
		err = j.scan(lo, hi, 0, &j.searched, visit)
	}
	return found, err
}

// all returns the records of a side in order of arrival. The caller gives each a row,
// which pays for this.
func (j *hashedJoin) all(side int) ([]*storedRecord, error) {
	own := &j.sides[side]
	if own.loaded {
		own.all = slices.DeleteFunc(own.all, func(s *storedRecord) bool { return s.retracted })
		return own.all, nil
	}
	lo, hi := j.bounds(side)
	err := j.scan(lo, hi, 0, &j.loaded, func(s *storedRecord) bool {
		if known := own.candidates[string(s.key)]; known != nil {
			s = known
		}
		own.all = append(own.all, s)
		return true
	})
	slices.SortStableFunc(own.all, byArrival)
	own.loaded = true
	return own.all, err
}

// count sets the size of a side. It stops at the first record that outlasts the mutation.
func (j *hashedJoin) count(side int) error {
	own := &j.sides[side]
	own.size, own.counted = 0, true
	lo, hi := j.bounds(side)
	return j.scan(lo, hi, len(own.candidates)+1, new(int), func(s *storedRecord) bool {
		own.size++
		own.lasting = own.candidates[string(s.key)] == nil
		return !own.lasting
	})
}

func byArrival(a, b *storedRecord) int { return a.arrival.Compare(b.arrival) }

// prefix starts the engine keys of the user keys that start with b.
func (j *hashedJoin) prefix(b []byte) []byte {
	key := j.key(b)
	return key[:len(key)-2] // without the end of the part
}

func (j *hashedJoin) bounds(side int) (lo, hi []byte) {
	tag := joinfmt.TagLeft + byte(side)
	return append(j.cell, tag), append(j.cell, tag+1)
}

// scan visits the live records in [lo, hi) until visit returns false.
func (j *hashedJoin) scan(lo, hi []byte, limit int, probed *int, visit func(*storedRecord) bool) error {
	live := j.d.Live(j.tx, j.stamp.ClockMs)
	if u, ok := live.(*Unexpired); ok {
		u.Met = j.noteExpired
	}
	it := live.Scan(j.d.ID, lo, hi, engine.ScanOptions{Limit: limit})
	defer j.dropExpired()
	defer it.Close()
	for it.Next() {
		s, err := j.read(it, probed)
		if err != nil {
			return err
		}
		userKey, _, err := cutPart(s.key[len(j.cell):])
		var ok bool
		if s.arrival, ok = joinfmt.ParseRecordKey(userKey); err != nil || !ok {
			return foreignEntry()
		}
		if !visit(s) {
			return nil
		}
	}
	return it.Err()
}

func (j *hashedJoin) noteExpired(_ engine.FamilyID, key []byte, timestamp uint64) {
	if timestamp <= j.d.Hidden(j.stamp.ClockMs) && j.dropped < maxDroppedRecords {
		j.dropped++
		j.expired = append(j.expired, bytes.Clone(key))
	}
}

// dropExpired deletes the expired records that were in the way, or every later mutation
// would step over them again. Which ones compaction has left differs between replicas, so
// these are only records that no read returns, and no limit may count their deletion.
func (j *hashedJoin) dropExpired() {
	before := len(j.tx.Batch().Bytes())
	for _, key := range j.expired {
		j.tx.Delete(j.d.ID, key)
	}
	j.expired = j.expired[:0]
	if j.stamp.dropped != nil {
		*j.stamp.dropped += len(j.tx.Batch().Bytes()) - before
	}
}

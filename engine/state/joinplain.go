package state

import (
	"bytes"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// maxJoinSearch bounds the stored records that the retractions of an OpJoin look through.
const maxJoinSearch = 16 << 20

// plainJoin applies one OpJoin, by loading whole sides. Its effect and its refusals are
// frozen: old logs hold the operation, and released builds apply it too.
type plainJoin struct {
	join
	// sides has the left and the right records in order of arrival, if they are needed.
	needed   [2]bool
	sides    [2][]*storedRecord
	searched int
}

func (j *plainJoin) run(records []joinfmt.Record) error {
	for _, r := range records {
		if j.needed[1-sideOf(r)] = true; r.Has(joinfmt.Retract) {
			j.needed[sideOf(r)] = true
		}
	}
	if err := j.load(); err != nil {
		return err
	}
	for i, r := range records {
		if r.Has(joinfmt.Retract) {
			j.retract(r)
		} else {
			j.add(r, joinfmt.ArrivalOf(j.stamp.Sequence, i))
		}
		if j.full() || j.searched > maxJoinSearch {
			return tooManyRows()
		}
	}
	j.storePage()
	return nil
}

// load reads the needed sides with one scan.
func (j *plainJoin) load() error {
	from, to := byte(joinfmt.TagRight), byte(joinfmt.TagRight)
	if j.needed[0] {
		from--
	}
	if j.needed[1] {
		to++
	}
	it := j.d.Live(j.tx, j.stamp.ClockMs).Scan(j.d.ID, append(j.cell, from), append(j.cell, to), engine.ScanOptions{})
	defer it.Close()
	for probed := 0; it.Next(); {
		s, err := j.read(it, &probed)
		if err != nil {
			return err
		}
		j.sides[sideOf(s.Record)] = append(j.sides[sideOf(s.Record)], s)
	}
	return it.Err()
}

func (j *plainJoin) add(r joinfmt.Record, a joinfmt.Arrival) {
	side := sideOf(r)
	if s := j.insert(r, r.PlainKey(a), j.sides[1-side]); s != nil && j.needed[side] {
		j.sides[side] = append(j.sides[side], s)
	}
}

// retract removes the oldest equal record. If there is none, it may have expired.
func (j *plainJoin) retract(r joinfmt.Record) {
	own := &j.sides[sideOf(r)]
	j.searched += len(*own)
	if i := slices.IndexFunc(*own, func(s *storedRecord) bool { return bytes.Equal(s.Value, r.Value) }); i >= 0 {
		j.remove((*own)[i], j.sides[1-sideOf(r)], len(*own) == 1)
		*own = slices.Delete(*own, i, i+1)
	}
}

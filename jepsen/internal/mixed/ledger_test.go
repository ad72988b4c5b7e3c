package mixed

import (
	"strings"
	"testing"
	"time"
)

func TestLedgerRefusesEachAnomaly(t *testing.T) {
	key, at := keyOfRecord(0), time.UnixMilli(5000)
	second := recordAt(0, 1)
	for keyOfRecord(second) != key {
		second += int64(len(partitions))
	}
	first, next, fired := entryOf(entryRecord, 0, at), entryOf(entryRecord, second, at), entryOf(entryFired, 0, at)
	for _, c := range []struct {
		want    string
		clock   time.Time
		entries []string
	}{
		{"", at, []string{first, next, fired}},
		{"lacks record 0", at, []string{next}},
		{"already has record", at, []string{first, first}},
		{"already has record", at, []string{first, next, first}},
		{"fired twice", at, []string{first, fired, fired}},
		{"without its record", at, []string{fired}},
		{"was set for", at, []string{first, entryOf(entryFired, 0, at.Add(-time.Second))}},
		{"1 ms early", at.Add(-time.Millisecond), []string{first, fired}},
		{"fenced worker", at, []string{entryLate + " worker"}},
		{"nobody wrote", at, []string{entryOf(entryRecord, 1, at)}},
	} {
		var err error
		l := newLedger(key)
		for i := 0; i < len(c.entries) && err == nil; i++ {
			err = l.add(c.entries[i], c.clock)
		}
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.entries, err, c.want)
		}
	}
}

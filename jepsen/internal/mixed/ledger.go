package mixed

import (
	"fmt"
	"strings"
	"time"
)

// The source of the stream jobs, and the check of what they leave in a key's list.
// A record is known by its number, from which its partition, offset, key and timer follow.

const sourceKeys = 37

var partitions = [...]string{"p0", "p1"}

func recordAt(partition int, offset uint64) int64 {
	return int64(offset)*int64(len(partitions)) + int64(partition)
}

func partitionOf(record int64) int { return int(record % int64(len(partitions))) }

func sourceKey(n int) string { return fmt.Sprint("k", n) }

func keyOfRecord(record int64) string {
	return sourceKey(int(uint64(record*record) * 0x9E3779B97F4A7C15 >> 40 % sourceKeys))
}

// eventTimeAt is the watermark of a worker that has read up to an offset.
func eventTimeAt(offset uint64) time.Time { return time.Unix(1e9+int64(offset), 0) }

// The kinds of a list's entries.
const (
	// entryRecord has the time of the timer that the record sets.
	entryRecord = "record"
	// entryFired is the effect of a record's timer, with the time that its handler was given.
	entryFired = "fired"
	// entryLate is written only by workers that were replaced before.
	entryLate = "late"
)

func entryOf(kind string, record int64, at time.Time) string {
	return fmt.Sprint(kind, " ", record, " ", at.UnixMilli())
}

func inEventTime(record int64) bool { return record%3 != 0 }

// ledger follows the list of one key.
type ledger struct {
	key     string
	entries []string
	// next is the offset after the key's last record in each partition.
	next [len(partitions)]uint64
	// unfired has the time of each timer that is set.
	unfired map[int64]int64
}

func newLedger(key string) *ledger { return &ledger{key: key, unfired: map[int64]int64{}} }

// add takes the list's next entry. clock is the shard's when it was written, or zero if unknown.
func (l *ledger) add(entry string, clock time.Time) error {
	var kind string
	var record, ms int64
	if strings.HasPrefix(entry, entryLate) {
		return fmt.Errorf("%s has the write of a fenced worker: %s", l.key, entry)
	}
	if _, err := fmt.Sscan(entry, &kind, &record, &ms); err != nil || keyOfRecord(record) != l.key {
		return fmt.Errorf("%s has %q, which nobody wrote to it", l.key, entry)
	}
	l.entries = append(l.entries, entry)
	if kind == entryRecord {
		partition, offset := partitionOf(record), uint64(record)/uint64(len(partitions))
		if err := l.endsAt(partition, offset); err != nil {
			return fmt.Errorf("before record %d: %w", record, err)
		}
		l.next[partition], l.unfired[record] = offset+1, ms
		return nil
	}
	switch at, set := l.unfired[record]; {
	case !set:
		return fmt.Errorf("%s: the timer of record %d has fired twice, or without its record", l.key, record)
	case at != ms:
		return fmt.Errorf("%s: the timer of record %d was set for %d and has fired for %d", l.key, record, at, ms)
	case !inEventTime(record) && !clock.IsZero() && clock.UnixMilli() < at:
		return fmt.Errorf("%s: the timer of record %d has fired %d ms early by the shard's clock",
			l.key, record, at-clock.UnixMilli())
	}
	delete(l.unfired, record)
	return nil
}

// endsAt checks that the key has exactly its records of a partition below an offset.
func (l *ledger) endsAt(partition int, offset uint64) error {
	if l.next[partition] > offset {
		return fmt.Errorf("%s already has record %d", l.key, recordAt(partition, l.next[partition]-1))
	}
	for o := l.next[partition]; o < offset; o++ {
		if record := recordAt(partition, o); keyOfRecord(record) == l.key {
			return fmt.Errorf("%s lacks record %d", l.key, record)
		}
	}
	return nil
}

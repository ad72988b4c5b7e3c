package raftlog

import (
	"fmt"

	"github.com/keelstate/keelstate/internal/base"
)

// Seal says how far a log was durable. From the log alone, records cut off its end
// look like a torn write; a seal that is kept elsewhere tells the two apart.
type Seal struct {
	// Log is the log's ID; empty means no seal.
	Log string
	// Sequence is the number of the last durable record.
	Sequence uint64
}

// ErrTruncated is a log that ends before its seal. It wraps base.ErrDamaged.
var ErrTruncated = fmt.Errorf("the raft log has lost its newest records: %w", base.ErrDamaged)

// Seal is how far the log is durable now. After a successful Close it covers every
// record.
func (l *Log) Seal() Seal { return Seal{Log: l.ID(), Sequence: l.durable.Load()} }

// noteDurable is called when all records written so far are synced.
func (l *Log) noteDurable() { l.durable.Store(l.commit.seq - 1) }

// check refuses a scanned log that is shorter than the seal. Whether a log with
// another id may be used is for the caller to decide.
func (s Seal) check(sc *scan) error {
	switch {
	case s.Log == "":
	case len(sc.segments) == 0:
		return fmt.Errorf("no record is left of %d: %w", s.Sequence, ErrTruncated)
	case sc.ident.String() == s.Log && sc.nextSeq <= s.Sequence:
		return fmt.Errorf("it ends at record %d, but record %d was durable: %w", sc.nextSeq-1, s.Sequence, ErrTruncated)
	}
	return nil
}

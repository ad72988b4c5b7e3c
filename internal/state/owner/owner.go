package owner

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

const (
	// MaxPositionBytes bounds a position. Every key group stores its own copy.
	MaxPositionBytes = 4 << 10
	// MaxLabelBytes bounds the label of a worker.
	MaxLabelBytes = 256

	recordVersion = 1
)

// Claim is what a request says about the worker that sends it.
type Claim struct {
	// Job is the id of the job's state; 0 if the request claims nothing.
	Job           uint32
	Worker, Token uint64
	// Step is that of the request's key groups afterwards, if it has Positions.
	Step      uint64
	Positions [][]byte
}

// Record is what a job stores for a key group. The zero value is one that was never acquired.
type Record struct {
	Worker, Token, Incarnation uint64
	Step                       uint64
	AcquiredMs, CommittedMs    uint64
	Label                      string
	Position                   []byte
}

// Validate refuses a claim that no record could admit.
func (c *Claim) Validate() error {
	switch {
	case c.Worker == 0:
		return base.Invalid("ownership.worker", "choose a random number that is not 0")
	case c.Token == 0:
		return base.Invalid("ownership.token", "use a token above those that the key groups have, from 1")
	}
	for i, p := range c.Positions {
		if len(p) > MaxPositionBytes {
			return CheckPosition(fmt.Sprintf("ownership.positions[%d]", i), p)
		}
	}
	return nil
}

// CheckPosition refuses a position that is too large.
func CheckPosition(field string, position []byte) error {
	if len(position) <= MaxPositionBytes {
		return nil
	}
	return &base.Error{Cause: base.ErrTooLarge, Field: field, Ordinal: -1, Hint: fmt.Sprintf(
		"the position has %d bytes, at most %d; store only the source's offsets, under short names, and forget the "+
			"partitions that are gone (Owner.ForgetPartitions, or keelctl job forget)",
		len(position), MaxPositionBytes)}
}

// CheckLabel refuses a label that is too long or is not plain text.
func CheckLabel(field, label string) error {
	if len(label) > MaxLabelBytes || !utf8.ValidString(label) || strings.ContainsFunc(label, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return base.Invalid(field, fmt.Sprintf("a label has up to %d bytes of printable UTF-8", MaxLabelBytes))
	}
	return nil
}

func (r *Record) heldBy(c *Claim, incarnation uint64) bool {
	return r.Worker == c.Worker && r.Token == c.Token && r.Incarnation == incarnation
}

// Admit decides a write to the key group (OW2).
func (r *Record) Admit(c *Claim, group uint32, follows, incarnation uint64) error {
	switch {
	case !r.heldBy(c, incarnation):
		return r.fenced(c, group, incarnation)
	case r.Step != follows:
		return &base.Error{Cause: base.ErrPosition, Field: "follows", Ordinal: -1, Hint: fmt.Sprintf(
			"key group %d is at step %d, not %d, because an earlier batch failed; reload the positions and read the source again from there",
			group, r.Step, follows)}
	case len(c.Positions) > 0 && c.Step <= follows:
		return base.Invalid("follows", "the request's step must be above the one that it follows")
	}
	return nil
}

// MayAcquire decides an acquisition. One with a step only moves the owner to that step.
func (r *Record) MayAcquire(c *Claim, group uint32, incarnation uint64) error {
	if r.heldBy(c, incarnation) || c.Step == 0 && c.Token > r.Token {
		return nil
	}
	return r.fenced(c, group, incarnation)
}

// Acquire carries out what MayAcquire has allowed (OW3).
func (r *Record) Acquire(c *Claim, label string, incarnation, clockMs uint64) {
	if r.heldBy(c, incarnation) {
		r.Step = max(r.Step, c.Step)
		return
	}
	r.Worker, r.Token, r.Incarnation, r.Step, r.Label, r.AcquiredMs = c.Worker, c.Token, incarnation, 0, label, clockMs
}

func (r *Record) fenced(c *Claim, group uint32, incarnation uint64) error {
	var hint string
	switch {
	case r.Token == 0:
		hint = fmt.Sprintf("key group %d has no owner; acquire it, and write only the keys of acquired key groups", group)
	case r.Incarnation != incarnation:
		hint = fmt.Sprintf("a rollback, restore or recovery has ended the ownership of key group %d; acquire it again and continue at its position", group)
	default:
		hint = fmt.Sprintf("key group %d belongs to worker %.200q with token %d, and this one has token %d; stop this worker", group, r.Label, r.Token, c.Token)
	}
	return &base.Error{Cause: base.ErrFenced, Hint: hint, Ordinal: -1}
}

// Append appends the encoded record.
func (r *Record) Append(dst []byte) []byte {
	dst = varint.Append(dst, recordVersion, r.Worker, r.Token, r.Incarnation, r.Step, r.AcquiredMs, r.CommittedMs)
	return varint.AppendBytes(varint.AppendBytes(dst, r.Label), r.Position)
}

// ParseRecord reads what Append has written. The position aliases b.
func ParseRecord(b []byte) (Record, error) {
	in := varint.Reader{Rest: b}
	if v := in.Number(); v != recordVersion && !in.Failed {
		return Record{}, fmt.Errorf("reading an owner of version %d: %w", v, base.ErrFormatVersion)
	}
	r := Record{Worker: in.Number(), Token: in.Number(), Incarnation: in.Number(), Step: in.Number(),
		AcquiredMs: in.Number(), CommittedMs: in.Number(), Label: string(in.Bytes()), Position: in.Bytes()}
	if !in.Done() {
		return Record{}, fmt.Errorf("reading an owner: %w", base.ErrCorrupt)
	}
	return r, nil
}

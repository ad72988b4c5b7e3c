package raftfsm

import (
	"encoding/binary"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Split gives the key groups from At on to a new shard.
type Split struct {
	// Epoch is that of both halves; the shard must have the one before it.
	Epoch base.Epoch
	At    keygroup.Group
	Child base.GroupID
}

// Absorb adds the key groups of the frozen right neighbour to a shard.
type Absorb struct {
	// Attempt is that of the neighbour's Freeze.
	Attempt uint64
	Right   base.GroupID
	// Range is the neighbour's.
	Range keygroup.Range
	// Epoch is that of the merged shard.
	Epoch base.Epoch
}

// reshape is what the core record says of splits and merges.
type reshape struct {
	// index is that of the entry that last changed the range; 0 if none did.
	index uint64
	// frozen is the merge attempt that has stopped the shard, 0 if none. Attempts up to
	// thawed are over.
	frozen, thawed uint64
}

const (
	// coreVersion3 is that of a shard that has taken part in a split or a merge.
	coreVersion3 byte = 3
	coreLen3          = coreLen2 + 8*3
)

func appendNumbers(dst []byte, kind CommandKind, numbers ...uint64) []byte {
	dst = appendEnvelope(dst, kind)
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// AppendSplit appends an encoded Split command.
func AppendSplit(dst []byte, s Split) []byte {
	return appendNumbers(dst, CommandSplit, uint64(s.Epoch), uint64(s.At), uint64(s.Child))
}

// AppendFreeze appends an encoded Freeze command. Attempts count up from 1.
func AppendFreeze(dst []byte, attempt uint64) []byte {
	return appendNumbers(dst, CommandFreeze, attempt)
}

// AppendThaw appends an encoded Thaw command, which ends all attempts up to this one.
func AppendThaw(dst []byte, attempt uint64) []byte { return appendNumbers(dst, CommandThaw, attempt) }

// AppendAbsorb appends an encoded Absorb command.
func AppendAbsorb(dst []byte, a Absorb) []byte {
	return appendNumbers(dst, CommandAbsorb, a.Attempt, uint64(a.Right), uint64(a.Range.Lo), uint64(a.Range.Hi), uint64(a.Epoch))
}

func readSplit(r *reader) Split {
	return Split{Epoch: base.Epoch(readNumber(r, "epoch")), At: keygroup.Group(r.u32("group")), Child: base.GroupID(readNumber(r, "child"))}
}

func readAbsorb(r *reader) Absorb {
	return Absorb{
		Attempt: readNumber(r, "attempt"), Right: base.GroupID(readNumber(r, "shard")),
		Range: keygroup.Range{Lo: keygroup.Group(r.u32("range")), Hi: keygroup.Group(r.u32("range"))},
		Epoch: base.Epoch(readNumber(r, "epoch")),
	}
}

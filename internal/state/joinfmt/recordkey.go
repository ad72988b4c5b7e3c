package joinfmt

import (
	"bytes"
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

const (
	// hashedMark follows the side's tag in a hashed key. In a plain key the first byte of
	// a sequence is there, which is smaller.
	hashedMark   = 0x80
	arrivalBytes = 8 + 4
	prefixBytes  = 2 + 8
)

// Arrival orders the records of a side: the sequence of a record's mutation, then its
// index in it. Both are big-endian, so the bytes compare as the numbers do.
type Arrival [arrivalBytes]byte

// ArrivalOf encodes an arrival.
func ArrivalOf(sequence uint64, index int) (a Arrival) {
	binary.BigEndian.PutUint64(a[:], sequence)
	binary.BigEndian.PutUint32(a[8:], uint32(index))
	return a
}

// Compare is negative if a is the earlier one.
func (a Arrival) Compare(b Arrival) int { return bytes.Compare(a[:], b[:]) }

// Tag is the first byte of the user keys of the record's side.
func (r Record) Tag() byte { return TagLeft + byte(r.Flags&Right) }

// PlainKey is the user key under which operation 10 stores the record.
func (r Record) PlainKey(a Arrival) []byte {
	return append(append(make([]byte, 0, 1+arrivalBytes), r.Tag()), a[:]...)
}

// HashedKey is the user key under which operation 12 stores the record.
func (r Record) HashedKey(a Arrival) []byte { return append(r.HashedPrefix(), a[:]...) }

// HashedPrefix starts the hashed keys of the side's records with this value, and of those
// whose value has the same hash.
func (r Record) HashedPrefix() []byte {
	prefix := append(make([]byte, 0, prefixBytes+arrivalBytes), r.Tag(), hashedMark)
	return binary.BigEndian.AppendUint64(prefix, xxh3.Hash(r.Value))
}

// PlainEnd is above the plain keys of a side, and below its hashed keys.
func PlainEnd(tag byte) []byte { return []byte{tag, hashedMark} }

// ParseRecordKey returns the arrival in a plain or hashed key, and false for any other.
func ParseRecordKey(userKey []byte) (Arrival, bool) {
	plain := len(userKey) == 1+arrivalBytes && userKey[1] < hashedMark
	hashed := len(userKey) == prefixBytes+arrivalBytes && userKey[1] == hashedMark
	if !plain && !hashed || userKey[0] != TagLeft && userKey[0] != TagRight {
		return Arrival{}, false
	}
	return Arrival(userKey[len(userKey)-arrivalBytes:]), true
}

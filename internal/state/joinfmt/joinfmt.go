// Package joinfmt encodes the records, keys and result pages of a join, as
// docs/formats/join.md describes them.
package joinfmt

import (
	"encoding/binary"

	"github.com/keelstate/keelstate/internal/base"
)

// These limits decide whether a mutation is refused, so they are part of the format.
const (
	TicketBytes    = 16
	MaxRecords     = 4096
	MaxRecordBytes = 1 << 20
	// PageBytes is the size from which a page takes no further row.
	PageBytes = 64 << 10
	// MaxResultBytes bounds the rows of one mutation.
	MaxResultBytes = 16 << 20
	// MaxProbeBytes bounds the stored records that one mutation reads.
	MaxProbeBytes = 64 << 20
	// MaxEntryBytes bounds what the joins of one Raft entry write.
	MaxEntryBytes = 64 << 20
	// MaxMovedRecords and MaxMovedBytes bound the records that one mutation moves from
	// plain keys to hashed ones.
	MaxMovedRecords = 8192
	MaxMovedBytes   = 4 << 20
)

// FieldEntry ends the field of a refusal for MaxEntryBytes. The mutation may be sent again.
const FieldEntry = "join_results"

// The first byte of a user key.
const (
	TagLeft  = 'a'
	TagRight = 'b'
	TagPage  = 'p'
)

// Flags describe a record. The upper four bits of their byte are the format's version.
type Flags byte

// The flags of a record.
const (
	Right Flags = 1 << iota
	Retract
	// Outer records get a row without a partner while they have none.
	Outer
	// Padded is set on a stored record while it has such a row.
	Padded
)

// MustMatch makes a retraction that finds no record refuse its mutation. A retraction is
// never stored, so it shares the bit of Padded.
const MustMatch = Padded

const version = 1 << 4

// Record is an input of a join, or a stored one.
type Record struct {
	Flags Flags
	// Timestamp is the event time plus 1, or 0.
	Timestamp uint64
	Value     []byte
}

// Has reports whether a flag is set.
func (r Record) Has(f Flags) bool { return r.Flags&f != 0 }

// Append appends the record's encoding.
func (r Record) Append(dst []byte) []byte {
	return append(binary.AppendUvarint(append(dst, version|byte(r.Flags)), r.Timestamp), r.Value...)
}

// ParseRecord is the inverse of Append. The value aliases b and is never nil.
func ParseRecord(b []byte) (Record, error) {
	if len(b) > 0 && b[0]&0xF0 == version {
		if timestamp, n := binary.Uvarint(b[1:]); n > 0 {
			return Record{Flags: Flags(b[0] & 0x0F), Timestamp: timestamp, Value: b[1+n:]}, nil
		}
	}
	return Record{}, base.Invalid("", "this is not a join record; write to a join's state through joins only")
}

// PageKey is the user key of a page of a ticket's rows.
func PageKey(ticket []byte, page int) []byte {
	key := append(make([]byte, 0, 1+TicketBytes+4), TagPage)
	return binary.BigEndian.AppendUint32(append(key, ticket...), uint32(page))
}

// The protobuf tags of JoinPage and JoinRow. Pages are replicated state, so their bytes
// must not depend on the version of a protobuf library.
const (
	pageRow, pageMore             = 1<<3 | 2, 2 << 3
	rowLeft, rowRight, rowRetract = 1<<3 | 2, 2<<3 | 2, 3 << 3
)

// AppendRow adds a row to a page. A nil side is absent.
func AppendRow(page, left, right []byte, retract bool) []byte {
	size := fieldSize(left) + fieldSize(right)
	if retract {
		size += 2
	}
	page = binary.AppendUvarint(append(page, pageRow), uint64(size))
	page = appendField(appendField(page, rowLeft, left), rowRight, right)
	if retract {
		page = append(page, rowRetract, 1)
	}
	return page
}

// AppendMore marks a page that another one follows.
func AppendMore(page []byte) []byte { return append(page, pageMore, 1) }

func fieldSize(value []byte) int {
	if value == nil {
		return 0
	}
	var length [binary.MaxVarintLen64]byte
	return 1 + binary.PutUvarint(length[:], uint64(len(value))) + len(value)
}

func appendField(dst []byte, tag byte, value []byte) []byte {
	if value == nil {
		return dst
	}
	return append(binary.AppendUvarint(append(dst, tag), uint64(len(value))), value...)
}

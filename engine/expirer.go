package engine

import (
	"context"
	"encoding/binary"
)

// Expirer is implemented by stores that can discard expired values without a write.
type Expirer interface {
	// SetHorizon allows the store to discard, at any time, the values of a family for
	// which Expired holds. They may vanish from open views too. A key that has merge
	// operands must have no timestamp. The horizon is 0 after opening.
	SetHorizon(f FamilyID, horizon uint64) error
	// DropExpired discards those values now, as far as they are flushed. It may run
	// beside the writer.
	DropExpired(ctx context.Context, f FamilyID) error
}

// Timestamp returns the timestamp of a stored value, or 0 if its header is not valid.
func Timestamp(value []byte) uint64 {
	if len(value) < HeaderLen || value[0]&0xf0 != headerVersion {
		return 0
	}
	return binary.BigEndian.Uint64(value[HeaderLen-8:])
}

// Expired says whether a stored value has a timestamp at or below the horizon.
func Expired(value []byte, horizon uint64) bool {
	ts := Timestamp(value)
	return ts != 0 && ts <= horizon
}

package snapshot

import (
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/internal/base"
)

// Quota holds the limits of a keyspace; 0 is none.
type Quota struct {
	Keyspace                                                       string
	MutationsPerSecond, BytesPerSecond, StoredBytes, NonKeyedBytes uint64
}

// quotaMin is the least that an encoded quota takes.
const quotaMin = 2 + 4*8

func validateQuotas(quotas []Quota) error {
	if len(quotas) > MaxKeyspaces {
		return tooMany("quotas", MaxKeyspaces)
	}
	previous := ""
	for _, q := range quotas {
		if q.Keyspace <= previous || len(q.Keyspace) > MaxTextBytes {
			return base.Invalid("quotas", fmt.Sprintf("%.64q is no name, out of order or twice", q.Keyspace))
		}
		previous = q.Keyspace
	}
	return nil
}

func appendQuotas(b []byte, quotas []Quota) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(quotas)))
	for _, q := range quotas {
		b = appendU64s(appendText(b, q.Keyspace), q.MutationsPerSecond, q.BytesPerSecond, q.StoredBytes, q.NonKeyedBytes)
	}
	return b
}

func (d *decoder) quotas() []Quota {
	quotas := make([]Quota, d.count(quotaMin, MaxKeyspaces))
	for i := range quotas {
		quotas[i] = Quota{Keyspace: d.text(), MutationsPerSecond: d.u64(), BytesPerSecond: d.u64(), StoredBytes: d.u64(), NonKeyedBytes: d.u64()}
	}
	return quotas
}

package meta

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// Bounds of quotas.
const (
	MaxQuotas = 4096
	// MaxQuotaLimit is the largest number that every reader of JSON holds exactly.
	MaxQuotaLimit = 1<<53 - 1
	// MaxReservedBytes bounds the sum of Quota.NonKeyedBytes.
	MaxReservedBytes = 16 << 20
)

// Quota holds the limits of a keyspace, which need not be declared (docs/quotas.md).
// A limit of 0 is none, and a keyspace without any has no record.
type Quota struct {
	Keyspace           string `json:"keyspace"`
	MutationsPerSecond uint64 `json:"mutations_per_second,omitempty"`
	BytesPerSecond     uint64 `json:"bytes_per_second,omitempty"`
	StoredBytes        uint64 `json:"stored_bytes,omitempty"`
	NonKeyedBytes      uint64 `json:"non_keyed_bytes,omitempty"`
}

// Quota returns the limits of a keyspace, or nil.
func (v *View) Quota(keyspace string) *Quota { q, _ := v.quotas.Get(keyspace); return q }

// Quotas returns all quotas in the order of their keyspaces.
func (v *View) Quotas() []*Quota { return v.quotas.Values() }

// HasQuotas says whether any keyspace has a limit.
func (v *View) HasQuotas() bool { return v.quotas.Len() > 0 }

func (q *Quota) check() error {
	for _, limit := range []struct {
		field string
		value uint64
	}{{"mutations_per_second", q.MutationsPerSecond}, {"bytes_per_second", q.BytesPerSecond}, {"stored_bytes", q.StoredBytes}, {"non_keyed_bytes", q.NonKeyedBytes}} {
		if limit.value > MaxQuotaLimit {
			return base.Invalid(limit.field, fmt.Sprintf("use at most %d, or remove the limit", uint64(MaxQuotaLimit)))
		}
	}
	return checkName("keyspace", q.Keyspace)
}

// SetQuotaTxn replaces all limits of a keyspace. The transaction is empty if nothing
// changes. It moves a counter, so that the bounds over all quotas hold.
func SetQuotaTxn(v *View, want Quota) (broadcast.Txn, error) {
	if err := v.RequireVersion(Version4, "a quota"); err != nil {
		return broadcast.Txn{}, err
	}
	if err := want.check(); err != nil {
		return broadcast.Txn{}, err
	}
	if v.RestoreUnderWay() != nil {
		return broadcast.Txn{}, &base.Error{Cause: base.ErrNotReady, Ordinal: -1,
			Hint: "the cluster is being restored from a checkpoint, which has quotas of its own; retry when that is done"}
	}
	none, have := want == Quota{Keyspace: want.Keyspace}, v.Quota(want.Keyspace)
	if have == nil && none || have != nil && *have == want {
		return broadcast.Txn{}, nil
	}
	var b builder
	b.advance(v, counterQuota, v.next(counterQuota)+1)
	if none {
		b.delete(nameKey(kindQuota, want.Keyspace))
		return b.done()
	}
	if err := v.checkQuotaRoom(&want); err != nil {
		return broadcast.Txn{}, err
	}
	b.put(kindQuota, nameKey(kindQuota, want.Keyspace), want)
	return b.done()
}

func (v *View) checkQuotaRoom(want *Quota) error {
	others, free := 0, uint64(MaxReservedBytes)
	for _, q := range v.Quotas() {
		if q.Keyspace != want.Keyspace {
			others++
			free -= min(free, q.NonKeyedBytes)
		}
	}
	if others >= MaxQuotas {
		return conflict("keyspace", fmt.Sprintf("at most %d keyspaces have a quota; remove all limits of another one", MaxQuotas))
	}
	if want.NonKeyedBytes > free {
		return conflict("non_keyed_bytes", fmt.Sprintf("all keyspaces together can reserve %d bytes, and %d are left; ask for less, or lower another keyspace's limit",
			MaxReservedBytes, free))
	}
	return nil
}

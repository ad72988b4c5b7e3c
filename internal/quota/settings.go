package quota

import (
	"context"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/net/leaders"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

// Set lets change alter the limits of a keyspace, and returns them. It may call change
// more than once.
func (m *Manager) Set(ctx context.Context, keyspace string, change func(*meta.Quota)) (limits meta.Quota, err error) {
	s, _, err := m.synced(ctx) // an old view could show nothing to change
	if err != nil {
		return limits, err
	}
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		limits = limitsOf(v, keyspace)
		change(&limits)
		return meta.SetQuotaTxn(v, limits)
	})
	return limits, err
}

// Status is the limits of a keyspace beside what it uses of each.
type Status struct {
	Limits, Use meta.Quota
	// Partial says that the leader of some shard did not answer.
	Partial bool
}

// List measures one keyspace, or for an empty name all that have a quota.
func (m *Manager) List(ctx context.Context, keyspace string) ([]Status, error) {
	_, v, err := m.synced(ctx)
	if err != nil {
		return nil, err
	}
	quotas := v.Quotas()
	if keyspace != "" {
		if err := meta.CheckName("keyspace", keyspace); err != nil {
			return nil, err
		}
		quotas = []*meta.Quota{new(limitsOf(v, keyspace))}
	}
	if len(quotas) == 0 {
		return nil, nil
	}
	var all report
	var partial bool
	leaders.Ask(ctx, func() bool {
		all, partial = m.survey(ctx, v, request{keyspace})
		return !partial
	})
	list := make([]Status, len(quotas))
	for i, q := range quotas {
		rate := all.Rates[q.Keyspace]
		list[i] = Status{Limits: *q, Partial: partial, Use: meta.Quota{Keyspace: q.Keyspace, MutationsPerSecond: rate[mutations], BytesPerSecond: rate[bytes],
			StoredBytes: total(all.Shards, q.Keyspace).Stored, NonKeyedBytes: uint64(nonkeyed.BytesOf(v, q.Keyspace))}}
	}
	return list, nil
}

func (m *Manager) synced(ctx context.Context) (System, *meta.View, error) {
	s, err := m.host.System()
	if err != nil {
		return nil, nil, err
	}
	v, err := s.Sync(ctx)
	return s, v, err
}

func limitsOf(v *meta.View, keyspace string) meta.Quota {
	if q := v.Quota(keyspace); q != nil {
		return *q
	}
	return meta.Quota{Keyspace: keyspace}
}

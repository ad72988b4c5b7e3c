package keel

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// ErrQuota says that a keyspace stores as much as its quota allows. Removals still work.
// A write rate causes no error: writes wait for it until their context ends.
var ErrQuota error = base.ErrQuota

// QuotaAmounts are the limits of a keyspace, where 0 means none, or the use of them.
type QuotaAmounts struct {
	// The rates hold for each node. Their use is that of the busiest node.
	MutationsPerSecond, BytesPerSecond uint64
	// StoredBytes is keyed state, in one replica of every shard.
	StoredBytes uint64
	// NonKeyedBytes is broadcast state and operator lists. The limit also reserves the space.
	NonKeyedBytes uint64
}

// QuotaChange names the limits to change. Nil leaves one as it is, and 0 removes it.
type QuotaChange struct {
	MutationsPerSecond, BytesPerSecond, StoredBytes, NonKeyedBytes *uint64
}

// Quota is the limits of a keyspace and its current use.
type Quota struct {
	Keyspace    string
	Limits, Use QuotaAmounts
	// Partial says that the leader of some shard did not answer, so Use is old or too low.
	Partial bool
}

// SetQuota changes limits of a keyspace, which need not exist yet, and returns all of
// them. It needs the admin role and cluster version 4.
func (c *Client) SetQuota(ctx context.Context, keyspace string, change QuotaChange) (QuotaAmounts, error) {
	if err := checkName("keyspace", keyspace, maxNonKeyedName); err != nil {
		return QuotaAmounts{}, err
	}
	var reply *keelstatepb.SetQuotaResponse
	err := c.callQuotas(ctx, func(ctx context.Context, api keelstatepb.QuotasClient) (err error) {
		reply, err = api.SetQuota(ctx, &keelstatepb.SetQuotaRequest{Keyspace: keyspace, MutationsPerSecond: change.MutationsPerSecond,
			BytesPerSecond: change.BytesPerSecond, StoredBytes: change.StoredBytes, NonKeyedBytes: change.NonKeyedBytes})
		return err
	})
	return quotaAmounts(reply.GetLimits()), err
}

// Quotas describes one keyspace, even if it has no limit. For an empty name it describes
// all that have one and that the client may read.
func (c *Client) Quotas(ctx context.Context, keyspace string) ([]Quota, error) {
	if err := checkName("keyspace", keyspace, maxNonKeyedName); err != nil && keyspace != "" {
		return nil, err
	}
	var reply *keelstatepb.ListQuotasResponse
	err := c.callQuotas(ctx, func(ctx context.Context, api keelstatepb.QuotasClient) (err error) {
		reply, err = api.ListQuotas(ctx, &keelstatepb.ListQuotasRequest{Keyspace: keyspace})
		return err
	})
	var list []Quota
	for _, q := range reply.GetQuotas() {
		list = append(list, Quota{Keyspace: q.GetKeyspace(), Limits: quotaAmounts(q.GetLimits()), Use: quotaAmounts(q.GetUse()), Partial: q.GetPartial()})
	}
	return list, harmless(err)
}

func (c *Client) callQuotas(ctx context.Context, f func(context.Context, keelstatepb.QuotasClient) error) error {
	err := c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return f(ctx, keelstatepb.NewQuotasClient(conn))
	})
	if errors.Is(err, ErrUnsupported) { // the node's build has no such service
		return needsVersion4("a quota", OutcomeNotApplied)
	}
	return err
}

func quotaAmounts(m *keelstatepb.QuotaAmounts) QuotaAmounts {
	return QuotaAmounts{MutationsPerSecond: m.GetMutationsPerSecond(), BytesPerSecond: m.GetBytesPerSecond(),
		StoredBytes: m.GetStoredBytes(), NonKeyedBytes: m.GetNonKeyedBytes()}
}

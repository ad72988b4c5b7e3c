package server

import (
	"context"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	quotas "github.com/keelstate/keelstate/internal/quota"
)

// quotaBackend is what a Backend also implements to have quotas.
type quotaBackend interface {
	Quotas() *quotas.Manager
}

var _ quotaBackend = node{}

type quotaService struct {
	keelstatepb.UnimplementedQuotasServer
	quotas *quotas.Manager
}

// SetQuota implements the Quotas service.
func (v *quotaService) SetQuota(ctx context.Context, r *keelstatepb.SetQuotaRequest) (*keelstatepb.SetQuotaResponse, error) {
	limits, err := v.quotas.Set(ctx, r.GetKeyspace(), func(q *meta.Quota) {
		for limit, given := range map[*uint64]*uint64{&q.MutationsPerSecond: r.MutationsPerSecond, &q.BytesPerSecond: r.BytesPerSecond,
			&q.StoredBytes: r.StoredBytes, &q.NonKeyedBytes: r.NonKeyedBytes} {
			if given != nil {
				*limit = *given
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return &keelstatepb.SetQuotaResponse{Limits: quotaAmounts(limits)}, nil
}

// ListQuotas implements the Quotas service.
func (v *quotaService) ListQuotas(ctx context.Context, r *keelstatepb.ListQuotasRequest) (*keelstatepb.ListQuotasResponse, error) {
	list, err := v.quotas.List(ctx, r.GetKeyspace())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.ListQuotasResponse{}
	for _, s := range list {
		out.Quotas = append(out.Quotas, &keelstatepb.KeyspaceQuota{
			Keyspace: s.Limits.Keyspace, Limits: quotaAmounts(s.Limits), Use: quotaAmounts(s.Use), Partial: s.Partial})
	}
	return out, nil
}

func quotaAmounts(q meta.Quota) *keelstatepb.QuotaAmounts {
	return &keelstatepb.QuotaAmounts{MutationsPerSecond: q.MutationsPerSecond, BytesPerSecond: q.BytesPerSecond,
		StoredBytes: q.StoredBytes, NonKeyedBytes: q.NonKeyedBytes}
}

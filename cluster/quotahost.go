package cluster

import (
	"context"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/quota"
)

// Quotas sets, shows and enforces the limits of keyspaces. Submit does not ask it.
func (n *Node) Quotas() *quota.Manager { return n.quotas }

// quotaHost implements quota.Host.
type quotaHost struct{ replicaHost }

func (h quotaHost) System() (quota.System, error) { return h.n.serving() }

func (h quotaHost) Leads(shard base.GroupID) bool {
	r, err := h.n.replicaOf(shard)
	return err == nil && r.InOffice()
}

func (h quotaHost) Replicas() map[base.GroupID]quota.Replica {
	all := map[base.GroupID]quota.Replica{}
	for _, r := range h.n.runningReplicas() {
		all[r.ID] = r
	}
	return all
}

func (h quotaHost) Call(ctx context.Context, node base.NodeID, request []byte) ([]byte, error) {
	return h.n.transport.Call(ctx, node, methodQuota, request)
}

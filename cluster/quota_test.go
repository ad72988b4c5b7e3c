package cluster_test

import (
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
)

func TestQuotaWaitsForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 3)
		set := func() error {
			_, err := k.Node(0).Quotas().Set(k.ctx(), "job", func(q *meta.Quota) { q.StoredBytes = 1 })
			return err
		}
		k.refuses("a quota needs cluster version 4", set)
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.Eventually("the quota is set", set)
	})
}

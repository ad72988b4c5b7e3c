package cluster_test

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// The shard map is far larger than a gossip packet.
func TestB69ChangeOfALargeShardMapReachesANewNode(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const shards = 64
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Shards: shards, KeyGroups: 1024, Gossip: true}), 0}
		m.change(meta.OperationAdd, m.Add(""))
		m.begin(cluster.RescaleRequest{Kind: meta.OperationSplit, Shard: shards})
		m.Eventually("the new node routes to the new shard", func() error {
			top, err := m.Node(1).Topology(m.ctx(), 0)
			m.noError(err)
			if last := top.Shards[len(top.Shards)-1]; last.ID != shards+1 || last.LeaderHint != "n1" {
				return fmt.Errorf("%+v", last)
			}
			return nil
		})
	})
}

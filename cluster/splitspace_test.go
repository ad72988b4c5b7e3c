package cluster_test

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// A reader from before a split keeps the other half in the files. Until that is gone the shard must count as
// settling, or the policy would split it again.
func TestTheOtherHalfOfASplitGoesAfterItsLastReader(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			t.Parallel()
			m := &members{kit: newKit(t, testcluster.Options{Engine: "rocks", Nodes: 1})}
			m.storeJob(m.declareBranched(), "job", 2)
			m.flushShard()
			view, err := m.Node(0).ViewShard(1)
			if err != nil {
				t.Fatal(err)
			}
			defer view.Close()
			m.reshape(splitOf(1))

			// A new replica does not wait for the reader.
			m.change(meta.OperationAdd, m.Add(""))
			m.reshape(cluster.RescaleRequest{Kind: meta.OperationReplication, Replication: 2})
			if size, settling := m.Node(0).ShardSize(1); !settling {
				t.Fatalf("settled with %d bytes", size)
			}
			if restart {
				m.Stop(1)
				view.Close()
				m.Restart(0)
				m.Start(1)
			}
			view.Close()
			m.WaitReady()
			for _, i := range m.Running() {
				m.Eventually("the space returns", func() error {
					if size, settling := m.Node(i).ShardSize(1); settling || size > 3<<19 {
						return fmt.Errorf("node %d has %d bytes; settling: %v", i, size, settling)
					}
					return nil
				})
			}
		})
	}
}

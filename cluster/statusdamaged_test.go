package cluster_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// The replica has opened an empty store, which its log does not fit, and never starts raft.
func TestStatusOfAReplicaThatDidNotStart(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Configure: smallLog})
		f := k.follower()
		fill(k, 300)
		k.Eventually("the follower has it all", func() error { return k.level(f) })
		eventually(t, "the follower has cut its log", func() bool {
			return slices.ContainsFunc((&members{k, 0}).groupsOn(f), func(g cluster.GroupStatus) bool { return g.Group == 1 && g.LogBytes <= 200<<10 })
		})
		for i := range 3 {
			k.Stop(i)
		}
		remove(t, filepath.Join(k.Dir(f), "groups"))
		k.Start(f)
		eventually(t, "the status names the damage", func() bool {
			st, err := k.Node(f).NodeStatus(k.ctx())
			return err == nil && slices.ContainsFunc(st.Groups, func(g cluster.GroupStatus) bool { return g.State == "damaged" })
		})
	})
}

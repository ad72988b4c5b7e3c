package testcluster

import (
	"os"

	"github.com/keelstate/keelstate/cluster"
)

// Add starts one more empty node in a zone ("" for none) and returns its index.
// It is not a member, so WaitReady fails until it is added to the cluster or stopped.
func (c *Cluster) Add(zone string) int {
	c.T.Helper()
	c.mu.Lock()
	i := len(c.nodes)
	c.nodes, c.drv, c.fatal, c.zones = append(c.nodes, nil), append(c.drv, nil), append(c.fatal, nil), append(c.zones, zone)
	c.mu.Unlock()
	c.Start(i)
	return i
}

// Wipe stops node i and removes its data directory. Start brings it back empty.
func (c *Cluster) Wipe(i int) {
	c.T.Helper()
	c.Stop(i)
	if err := os.RemoveAll(c.Dir(i)); err != nil {
		c.T.Fatalf("wiping node %s: %v", ID(i), err)
	}
}

func (c *Cluster) zone(i int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.zones[i]
}

// gossip reports the running nodes without delay. It ignores partitions. Members
// takes the lock of each node, so its caller must not hold one.
type gossip struct{ c *Cluster }

func (g gossip) Members() (members []cluster.GossipMember) {
	for _, i := range g.c.Running() {
		if n := g.c.Get(i); n != nil {
			members = append(members, cluster.GossipMember{Node: ID(i), RaftAddr: n.RaftAddr(), Unbound: n.Identity().Cluster == ""})
		}
	}
	return members
}

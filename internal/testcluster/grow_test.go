package testcluster

import (
	"slices"
	"testing"

	"github.com/keelstate/keelstate/cluster"
)

func TestAddedAndWipedNodesAreEmptyAndKeepTheirZones(t *testing.T) {
	c := New(t, Options{Gossip: true, Zones: []string{"a", "b", "c"}})
	added := c.Add("d")
	c.Restart(added)
	c.Stop(1)
	c.Wipe(2)
	c.Start(2)
	want := []cluster.GossipMember{
		{Node: "n1", RaftAddr: Addr(0)}, {Node: "n3", RaftAddr: Addr(2), Unbound: true}, {Node: "n4", RaftAddr: Addr(3), Unbound: true},
	}
	if got := (gossip{c}).Members(); !slices.Equal(got, want) {
		t.Errorf("gossip reports %v, want %v", got, want)
	}
	for i, zone := range map[int]string{0: "a", 2: "c", added: "d"} {
		if st, err := c.Node(i).NodeStatus(t.Context()); err != nil || st.Node.Zone != zone {
			t.Errorf("%s: %+v, %v; want zone %s", ID(i), st, err, zone)
		}
	}
}

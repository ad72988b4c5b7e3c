package meta

import (
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// awaited says whether the founding has yet to reach a node. Its address may be a mistake until then.
func (v *View) awaited(id base.NodeID) bool {
	n := v.Node(id)
	return v.FoundingUnderWay() && n != nil && n.State == NodeJoining && n.DiskID == ""
}

// sameFoundingNodes says whether a repeated init names the nodes of the founding. The founding keeps the addresses
// that it began with, so a corrected one is found in the node's record.
func (v *View) sameFoundingNodes(have, want []FoundingNode) bool {
	return slices.EqualFunc(have, want, func(h, w FoundingNode) bool {
		n := v.Node(h.ID)
		return h == w || h.ID == w.ID && n != nil && (n.RaftAddr == w.RaftAddr || v.awaited(h.ID))
	})
}

// otherFoundingNodes explains the refusal of another list of nodes.
func (v *View) otherFoundingNodes(have []FoundingNode) string {
	var list []string
	for _, n := range have {
		list = append(list, string(n.ID)+"="+n.RaftAddr)
	}
	why := "the cluster was founded with another list of nodes, " + strings.Join(list, ",")
	if v.FoundingUnderWay() {
		return why + "; only the address of a node that has not answered can be corrected. For other changes, " +
			"stop the nodes and start them on empty data directories"
	}
	return why + "; change its nodes with keelctl node add, node replace or node remove"
}

// readdressTxn records the addresses of the nodes that the founding has yet to reach.
func readdressTxn(v *View, nodes []FoundingNode) (broadcast.Txn, error) {
	var b builder
	for _, want := range nodes {
		if have := v.Node(want.ID); v.awaited(want.ID) && have.RaftAddr != want.RaftAddr {
			next := *have
			next.RaftAddr = want.RaftAddr
			b.replace(kindNode, nameKey(kindNode, string(want.ID)), have.Revision, next)
		}
	}
	return b.done()
}

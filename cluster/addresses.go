package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// resolve gives the transport the address of a node: what gossip says now, else
// the node itself, else the metadata, else the last one known.
func (n *Node) resolve(id base.NodeID) (string, bool) {
	if rec := n.recordOf(id); n.Removed() || rec != nil && rec.State == meta.NodeRemoved {
		return "", false
	}
	if n.opts.Gossip != nil {
		for _, m := range n.opts.Gossip.Members() {
			if m.Node == id && m.RaftAddr != "" {
				return m.RaftAddr, true
			}
		}
	}
	if addr, _ := n.addresses.Heard(id, n.recordedAddr(id)); addr != "" {
		return addr, true
	}
	if v, err := n.metaView(); err == nil {
		if rec := v.Node(id); rec != nil && rec.RaftAddr != "" {
			return rec.RaftAddr, true
		}
	}
	return n.addresses.Get(id)
}

func (n *Node) recordedAddr(node base.NodeID) string {
	if rec := n.recordOf(node); rec != nil {
		return rec.RaftAddr
	}
	return ""
}

// checkPeer checks who greets against the cluster's record (R4): a disk that is
// not the one bound to the node's id is refused. A member that this node does not know
// was added later. Where disks can be replaced, the witness tells the old from the new.
func (n *Node) checkPeer(id transport.Identity) error {
	v, err := n.metaView()
	if err != nil {
		return nil // no copy of the metadata yet: the cluster id was checked
	}
	rec := v.Node(id.Node)
	switch {
	case id.Cluster == "" && (rec == nil || rec.DiskID == "" || rec.DiskID == id.Disk):
		return nil // yet to be admitted
	case id.Cluster == "":
		return fmt.Errorf("node %s belongs to no cluster and its data directory has disk %s, but it is bound to another, %s; start it with its own --data-dir, or, if that is lost, run `keelctl node replace %s`: %w",
			id.Node, id.Disk, rec.DiskID, id.Node, base.ErrIdentity)
	case rec != nil && rec.DiskID != "" && rec.DiskID != id.Disk && n.Identity().Version < meta.VersionRescale:
		return fmt.Errorf("node %s came with disk %s, it is bound to another: %w", id.Node, id.Disk, base.ErrIdentity)
	case v.Cluster() != nil && v.Cluster().Engine != id.Engine:
		return fmt.Errorf("node %s runs engine %s, the cluster %s: %w", id.Node, id.Engine, v.Cluster().Engine, base.ErrIdentity)
	}
	return nil
}

// otherAddrs are the addresses of a node besides gossip's, which a clone can take
// over.
func (n *Node) otherAddrs(id base.NodeID) []string {
	var out []string
	if _, relayed := n.addresses.Heard(id, n.recordedAddr(id)); relayed != "" {
		out = append(out, relayed)
	}
	if v, err := n.metaView(); err == nil && v.Node(id) != nil {
		out = append(out, v.Node(id).RaftAddr)
	}
	if addr, ok := n.addresses.Get(id); ok {
		out = append(out, addr)
	}
	if addr, ok := n.addresses.AtStart(id); ok {
		out = append(out, addr)
	}
	return out
}

// peers lists the other nodes: the members, or without metadata all that have a
// known address.
func (n *Node) peers() []base.NodeID {
	var out []base.NodeID
	if v, err := n.metaView(); err == nil && v.Cluster() != nil {
		for _, rec := range v.Nodes() {
			if rec.State != meta.NodeRemoved {
				out = append(out, rec.ID)
			}
		}
	} else {
		known := n.addresses.All()
		if n.opts.Gossip != nil {
			for _, m := range n.opts.Gossip.Members() {
				known[m.Node] = m.RaftAddr
			}
		}
		out = slices.Sorted(maps.Keys(known))
	}
	return slices.DeleteFunc(out, func(id base.NodeID) bool { return id == n.opts.NodeID })
}

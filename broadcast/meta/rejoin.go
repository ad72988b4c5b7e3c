package meta

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// NodeRejoin is an operator's permission for a node to return from a stale data
// directory, and what the directory that used it was given.
type NodeRejoin struct {
	// Allowed is set until one process uses the permission.
	Allowed bool `json:"allowed,omitempty"`
	// Boot is the first boot of the node's new history, and Epoch that history's.
	Boot  string `json:"boot,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"`
	// SystemGeneration is that of the node's new replica of the system group.
	SystemGeneration uint64 `json:"system_generation,omitempty"`
}

// ChangeRejoinTxn applies change to a member's NodeRejoin. It is empty if nothing
// would change.
func ChangeRejoinTxn(v *View, id base.NodeID, change func(*NodeRejoin)) (broadcast.Txn, error) {
	if err := v.RequireVersion(VersionBootHistory, "rejoining a node"); err != nil {
		return broadcast.Txn{}, err
	}
	have := v.Node(id)
	if have == nil || have.DiskID == "" || have.State == NodeRemoved {
		return broadcast.Txn{}, notFound("node", fmt.Sprintf("%q is not a member of this cluster; see keelctl node list", id))
	}
	next := *have
	if change(&next.Rejoin); next == *have {
		return broadcast.Txn{}, nil
	}
	var b builder
	b.replace(kindNode, nameKey(kindNode, string(id)), have.Revision, next)
	return b.done()
}

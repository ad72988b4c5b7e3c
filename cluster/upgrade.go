package cluster

import (
	"context"

	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
)

// VersionRange is the cluster versions that a build supports, both ends included.
type VersionRange upgrade.Range

// UpgradeStatus is the cluster version and what each member supports.
type UpgradeStatus struct {
	Version int
	// Target is the highest version that any reachable member supports.
	Target int
	Nodes  []NodeVersion
}

// NodeVersion is one member in an UpgradeStatus.
type NodeVersion struct {
	Node     base.NodeID
	Build    string
	Supports VersionRange
	// DataVersion is the version that a build must support to open the node's data
	// directory.
	DataVersion int
	// Error says why the node did not answer; the other fields are then zero.
	Error string
}

// Blockers says what keeps the cluster from being finalized at Target, leaving out
// the unreachable nodes named in without.
func (s *UpgradeStatus) Blockers(without ...base.NodeID) []string {
	st := upgrade.Status{Version: s.Version, Target: s.Target}
	for _, m := range s.Nodes {
		st.Nodes = append(st.Nodes, upgrade.Member{Node: m.Node, Supports: upgrade.Range(m.Supports), Error: m.Error})
	}
	return st.Blockers(without...)
}

// UpgradeStatus asks every member which cluster versions it supports. It needs no
// quorum; without one, Version is as far as this node knows.
func (n *Node) UpgradeStatus(ctx context.Context) (*UpgradeStatus, error) {
	return upgradeStatusOf(n.upgrade.Status(ctx))
}

// FinalizeUpgrade raises the cluster version to the highest that its members
// support. After it, older builds no longer start. Members named in without need not
// answer; they can return only with a build that supports the new version.
func (n *Node) FinalizeUpgrade(ctx context.Context, without []base.NodeID, dryRun bool) (*UpgradeStatus, error) {
	return upgradeStatusOf(n.upgrade.Finalize(ctx, without, dryRun))
}

func upgradeStatusOf(st *upgrade.Status, err error) (*UpgradeStatus, error) {
	if err != nil {
		return nil, err
	}
	out := &UpgradeStatus{Version: st.Version, Target: st.Target}
	for _, m := range st.Nodes {
		out.Nodes = append(out.Nodes, NodeVersion{m.Node, m.Build, VersionRange(m.Supports), m.DataVersion, m.Error})
	}
	return out, nil
}

func (n *Node) newUpgrade() *upgrade.Manager {
	return upgrade.New(upgradeHost{replicaHost{backupHost{n}}}, upgrade.Options{
		MaxClusterVersion: n.opts.MaxClusterVersion, ElectionTimeout: n.opts.ElectionTimeout, Logger: n.logger})
}

// upgradeHost implements upgrade.Node.
type upgradeHost struct{ replicaHost }

func (h upgradeHost) DropSuperseded() { h.n.transport.DropSuperseded() }

func (h upgradeHost) MarkDirectory(version int) error {
	if h.n.Identity().Version >= version {
		return nil
	}
	return h.n.changeIdentity(func(id *Identity) { id.Version = max(id.Version, version) })
}

func (h upgradeHost) Members(ctx context.Context) (members []upgrade.Member, err error) {
	status, _, err := h.n.askNodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, st := range status.Nodes {
		members = append(members, upgrade.Member{Node: st.Node.ID, Build: st.Version,
			Supports: upgrade.Range(st.Supports), DataVersion: st.DataVersion})
	}
	for node, why := range status.Unreachable {
		members = append(members, upgrade.Member{Node: node, Error: why})
	}
	return members, nil
}

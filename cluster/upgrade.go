package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// VersionRange is the cluster versions that a build supports, both ends included.
type VersionRange struct {
	Min int `json:"min"`
	Max int `json:"max"`
}

// initialVersions is the range of a build that reports none.
var initialVersions = VersionRange{Min: meta.VersionInitial, Max: meta.VersionInitial}

func (r VersionRange) has(version int) bool { return r.Min <= version && version <= r.Max }

func (n *Node) versions() VersionRange {
	return VersionRange{Min: meta.VersionInitial, Max: n.opts.MaxClusterVersion}
}

// clusterVersion is the cluster version as far as this node knows it.
func (n *Node) clusterVersion() int {
	if v, err := n.metaView(); err == nil {
		return max(v.Version(), meta.VersionInitial)
	}
	return meta.VersionInitial
}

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
	var out []string
	for _, m := range s.Nodes {
		switch {
		case s.Version >= s.Target, m.Error != "" && slices.Contains(without, m.Node):
		case m.Error != "":
			out = append(out, fmt.Sprintf("node %s cannot be reached; start it, or, if it is lost or refused, finalize with --without %s", m.Node, m.Node))
		case m.Supports.Max < s.Target:
			out = append(out, fmt.Sprintf("node %s supports cluster versions up to %d, not %d; restart it with the new build", m.Node, m.Supports.Max, s.Target))
		}
	}
	return out
}

// UpgradeStatus asks every member which cluster versions it supports. It needs no
// quorum; without one, Version is as far as this node knows.
func (n *Node) UpgradeStatus(ctx context.Context) (*UpgradeStatus, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	brief, cancel := context.WithTimeout(ctx, 2*n.opts.ElectionTimeout)
	defer cancel()
	if _, err := s.Sync(brief); err != nil {
		n.logger.Debug("reading the cluster version", "error", err)
	}
	status, err := n.Status(ctx)
	if err != nil {
		return nil, err
	}
	version := n.clusterVersion()
	out := &UpgradeStatus{Version: version, Target: version}
	for _, st := range status.Nodes {
		m := NodeVersion{Node: st.Node.ID, Build: st.Version, Supports: cmp.Or(st.Supports, initialVersions), DataVersion: max(st.DataVersion, identityVersion)}
		out.Nodes, out.Target = append(out.Nodes, m), max(out.Target, m.Supports.Max)
	}
	for node, why := range status.Unreachable {
		out.Nodes = append(out.Nodes, NodeVersion{Node: node, Error: why})
	}
	slices.SortFunc(out.Nodes, func(a, b NodeVersion) int { return cmp.Compare(a.Node, b.Node) })
	return out, nil
}

// FinalizeUpgrade raises the cluster version to the highest that its members
// support. After it, older builds no longer start. Members named in without need not
// answer; they can return only with a build that supports the new version.
func (n *Node) FinalizeUpgrade(ctx context.Context, without []base.NodeID, dryRun bool) (*UpgradeStatus, error) {
	err := n.raiseVersion(ctx, func(st *UpgradeStatus) (int, error) {
		for _, node := range without {
			if !slices.ContainsFunc(st.Nodes, func(m NodeVersion) bool { return m.Node == node }) {
				return 0, base.Invalid("without", fmt.Sprintf("%q is not a member of this cluster; see keelctl node list", node))
			}
		}
		if blockers := st.Blockers(without...); len(blockers) > 0 {
			return 0, &base.Error{Cause: base.ErrPrecondition, Field: "cluster_version", Ordinal: -1, Hint: blockers[0]}
		}
		if dryRun {
			return st.Version, nil
		}
		return st.Target, nil
	})
	if err != nil {
		return nil, err
	}
	return n.UpgradeStatus(ctx)
}

// chooseFirstVersion gives a new cluster the highest version that all of its nodes
// support, before it has shards.
func (n *Node) chooseFirstVersion(ctx context.Context) error {
	return n.raiseVersion(ctx, func(st *UpgradeStatus) (int, error) {
		version := st.Target
		for _, m := range st.Nodes {
			if m.Error != "" && st.Version < st.Target {
				return 0, fmt.Errorf("node %s does not say which cluster versions it supports: %s", m.Node, m.Error)
			}
			version = min(version, m.Supports.Max)
		}
		return version, nil
	})
}

// raiseVersion first locks older builds out of every reachable member's directory,
// then commits the version that choose returns (CL9). It can be repeated after a
// failure at any point.
func (n *Node) raiseVersion(ctx context.Context, choose func(*UpgradeStatus) (int, error)) error {
	s, err := n.founded()
	if err != nil {
		return err
	}
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		st, err := n.UpgradeStatus(ctx)
		if err != nil {
			return broadcast.Txn{}, err
		}
		version, err := choose(st)
		if err != nil {
			return broadcast.Txn{}, err
		}
		txn, err := meta.RaiseVersionTxn(v, version)
		if err != nil || meta.Empty(txn) {
			return txn, err
		}
		return txn, n.lockMembers(ctx, st.Nodes, version)
	})
	return err
}

// lockRequest is the body of methodLockVersion.
type lockRequest struct {
	Version int `json:"version"`
}

func (n *Node) lockMembers(ctx context.Context, members []NodeVersion, version int) error {
	msg, err := json.Marshal(lockRequest{Version: version})
	if err != nil {
		return err
	}
	for _, m := range members {
		if m.Error != "" {
			continue
		}
		if _, err := n.transport.Call(ctx, m.Node, methodLockVersion, msg); err != nil {
			return &base.Error{Cause: base.ErrNotReady, Field: "cluster_version", Ordinal: -1, Hint: fmt.Sprintf(
				"node %s could not mark its data directory: %v; the cluster version is unchanged, but other nodes may already need the new build; finalize again", m.Node, err)}
		}
	}
	return nil
}

func (n *Node) serveLockVersion(_ context.Context, _ base.NodeID, req []byte) ([]byte, error) {
	var r lockRequest
	if err := json.Unmarshal(req, &r); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	return nil, n.lockVersion(r.Version)
}

// lockVersion raises the version of IDENTITY, which builds that do not support that
// cluster version refuse to open.
func (n *Node) lockVersion(version int) error {
	if version > n.opts.MaxClusterVersion {
		return errNewerVersion(version, n.opts.MaxClusterVersion)
	}
	if n.Identity().Version >= version {
		return nil
	}
	return n.changeIdentity(func(id *Identity) { id.Version = max(id.Version, version) })
}

func errNewerVersion(version, supported int) error {
	return fmt.Errorf("cluster version %d was finalized, and this build supports up to %d; start the node with a newer build: %w", version, supported, base.ErrFormatVersion)
}

// followVersion acts on a finalization that this node or one of its peers was left
// out of.
func (n *Node) followVersion(v *meta.View) {
	if v.Version() == n.followedVersion {
		return
	}
	n.transport.DropSuperseded()
	switch err := n.lockVersion(v.Version()); {
	case errors.Is(err, base.ErrFormatVersion):
		n.fatal(err)
	case err != nil:
		n.logger.Warn("marking the data directory with the cluster version", "error", err)
	default:
		n.followedVersion = v.Version()
	}
}

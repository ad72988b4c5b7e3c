package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// MethodLock is the call between nodes that marks a data directory with a version.
const MethodLock = uint8(16)

// Node is what a Manager needs of its node.
type Node interface {
	Viewer
	System() (*system.System, error)
	// Members asks every member what it supports.
	Members(ctx context.Context) ([]Member, error)
	Call(ctx context.Context, node base.NodeID, method uint8, request []byte) ([]byte, error)
	// MarkDirectory durably raises the version of IDENTITY to at least the given one.
	MarkDirectory(version int) error
	// DropSuperseded closes the connections to processes that may no longer speak for their nodes.
	DropSuperseded()
	Fatal(error)
}

// Options configure a Manager. All are required.
type Options struct {
	MaxClusterVersion int
	ElectionTimeout   time.Duration
	Logger            *slog.Logger
}

// Manager is a node's part in upgrades.
type Manager struct {
	node Node
	opts Options
	// followed is the cluster version that Follow last acted on.
	followed int
}

// New returns a Manager. It starts nothing.
func New(node Node, o Options) *Manager { return &Manager{node: node, opts: o} }

// Supports is the cluster versions that this build supports.
func (m *Manager) Supports() Range {
	return Range{Min: meta.VersionInitial, Max: m.opts.MaxClusterVersion}
}

// Status asks every member which cluster versions it supports. It needs no
// quorum; without one, Version is as far as this node knows.
func (m *Manager) Status(ctx context.Context) (*Status, error) {
	s, err := m.node.System()
	if err != nil {
		return nil, err
	}
	brief, cancel := context.WithTimeout(ctx, 2*m.opts.ElectionTimeout)
	defer cancel()
	if _, err := s.Sync(brief); err != nil {
		m.opts.Logger.Debug("reading the cluster version", "error", err)
	}
	members, err := m.node.Members(ctx)
	if err != nil {
		return nil, err
	}
	version := Current(m.node)
	out := &Status{Version: version, Target: version, Nodes: members}
	for i, member := range members {
		if member.Error == "" {
			members[i].Supports = cmp.Or(member.Supports, Initial)
			members[i].DataVersion = max(member.DataVersion, meta.VersionInitial)
			out.Target = max(out.Target, members[i].Supports.Max)
		}
	}
	slices.SortFunc(out.Nodes, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return out, nil
}

// Finalize raises the cluster version to the highest that its members
// support. After it, older builds no longer start. Members named in without need not
// answer; they can return only with a build that supports the new version.
func (m *Manager) Finalize(ctx context.Context, without []base.NodeID, dryRun bool) (*Status, error) {
	err := m.raiseVersion(ctx, func(st *Status) (int, error) {
		for _, node := range without {
			if !slices.ContainsFunc(st.Nodes, func(member Member) bool { return member.Node == node }) {
				return 0, base.Invalid("without",
					fmt.Sprintf("%q is not a member of this cluster; see keelctl node list", node))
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
	return m.Status(ctx)
}

// ChooseFirst gives a new cluster the highest version that all of its nodes
// support, before it has shards.
func (m *Manager) ChooseFirst(ctx context.Context) error {
	return m.raiseVersion(ctx, func(st *Status) (int, error) {
		version := st.Target
		for _, member := range st.Nodes {
			if member.Error != "" && st.Version < st.Target {
				return 0, fmt.Errorf("node %s does not say which cluster versions it supports: %s",
					member.Node, member.Error)
			}
			version = min(version, member.Supports.Max)
		}
		return version, nil
	})
}

// raiseVersion first locks older builds out of every reachable member's directory,
// then commits the version that choose returns (CL9). It can be repeated after a
// failure at any point.
func (m *Manager) raiseVersion(ctx context.Context, choose func(*Status) (int, error)) error {
	s, err := m.node.System()
	if err != nil {
		return err
	}
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		st, err := m.Status(ctx)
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
		return txn, m.lockMembers(ctx, st.Nodes, version)
	})
	return err
}

// LockRequest is the body of MethodLock.
type LockRequest struct {
	Version int `json:"version"`
}

func (m *Manager) lockMembers(ctx context.Context, members []Member, version int) error {
	msg, err := json.Marshal(LockRequest{Version: version})
	if err != nil {
		return err
	}
	for _, member := range members {
		if member.Error != "" {
			continue
		}
		if _, err := m.node.Call(ctx, member.Node, MethodLock, msg); err != nil {
			return &base.Error{Cause: base.ErrNotReady, Field: "cluster_version", Ordinal: -1, Hint: fmt.Sprintf(
				"node %s could not mark its data directory: %v; the cluster version is unchanged, "+
					"but other nodes may already need the new build; finalize again", member.Node, err)}
		}
	}
	return nil
}

// Serve answers MethodLock.
func (m *Manager) Serve(_ context.Context, _ base.NodeID, req []byte) ([]byte, error) {
	var r LockRequest
	if err := json.Unmarshal(req, &r); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	return nil, m.Lock(r.Version)
}

// Lock raises the version of IDENTITY, which builds that do not support that
// cluster version refuse to open.
func (m *Manager) Lock(version int) error {
	if version > m.opts.MaxClusterVersion {
		return NewerVersion(version, m.opts.MaxClusterVersion)
	}
	return m.node.MarkDirectory(version)
}

// Follow acts on a finalization that this node or one of its peers was left
// out of.
func (m *Manager) Follow(v *meta.View) {
	if v.Version() == m.followed {
		return
	}
	m.node.DropSuperseded()
	switch err := m.Lock(v.Version()); {
	case errors.Is(err, base.ErrFormatVersion):
		m.node.Fatal(err)
	case err != nil:
		m.opts.Logger.Warn("marking the data directory with the cluster version", "error", err)
	default:
		m.followed = v.Version()
	}
}

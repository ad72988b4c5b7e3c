package upgrade

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Range is the cluster versions that a build supports, both ends included.
type Range struct {
	Min int `json:"min"`
	Max int `json:"max"`
}

// Initial is the range of a build that reports none.
var Initial = Range{Min: meta.VersionInitial, Max: meta.VersionInitial}

// Has reports whether the build supports a version.
func (r Range) Has(version int) bool { return r.Min <= version && version <= r.Max }

// Viewer has a copy of the metadata.
type Viewer interface {
	View() (*meta.View, error)
}

// Current is the cluster version as far as a node knows it.
func Current(node Viewer) int {
	if v, err := node.View(); err == nil {
		return max(v.Version(), meta.VersionInitial)
	}
	return meta.VersionInitial
}

// NewerVersion is the error of a build that meets a cluster version above the one it supports.
func NewerVersion(version, supported int) error {
	return fmt.Errorf("cluster version %d was finalized, and this build supports up to %d; "+
		"start the node with a newer build: %w", version, supported, base.ErrFormatVersion)
}

// Status is the cluster version and what each member supports.
type Status struct {
	Version int
	// Target is the highest version that any reachable member supports.
	Target int
	Nodes  []Member
}

// Member is one member in a Status.
type Member struct {
	Node     base.NodeID
	Build    string
	Supports Range
	// DataVersion is the version that a build must support to open the node's data
	// directory.
	DataVersion int
	// Error says why the node did not answer; the other fields are then zero.
	Error string
}

// Blockers says what keeps the cluster from being finalized at Target, leaving out
// the unreachable nodes named in without.
func (s *Status) Blockers(without ...base.NodeID) []string {
	var out []string
	for _, m := range s.Nodes {
		switch {
		case s.Version >= s.Target, m.Error != "" && slices.Contains(without, m.Node):
		case m.Error != "":
			out = append(out, fmt.Sprintf("node %s cannot be reached; start it, or, if it is lost or refused, "+
				"finalize with --without %s", m.Node, m.Node))
		case m.Supports.Max < s.Target:
			out = append(out, fmt.Sprintf("node %s supports cluster versions up to %d, not %d; "+
				"restart it with the new build", m.Node, m.Supports.Max, s.Target))
		}
	}
	return out
}

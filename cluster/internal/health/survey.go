package health

import (
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs"
)

// Survey is what one node has learned about its cluster.
type Survey struct {
	// View is the metadata from which the nodes to ask were taken.
	View *meta.View
	// System is the system group by the newest configuration of the node that asked.
	System Group
	// Nodes are those that answered, by id. Unreachable says why the others did not.
	Nodes       []Node
	Unreachable map[base.NodeID]string
	AnsweredBy  base.NodeID
	// NowMs is the wall clock of the node that asked.
	NowMs uint64
	// Jobs is their last regular survey. FullKeyspaces are at their cap.
	Jobs          jobs.Listing
	FullKeyspaces []string
}

// Group is a Raft group as it should be. Lo and Hi are a shard's key groups.
type Group struct {
	ID       base.GroupID
	Lo, Hi   int
	Replicas []Replica
}

// Replica is one member of a Group.
type Replica struct {
	Node  base.NodeID
	ID    base.ReplicaID
	Voter bool
}

// Node is what a node says about itself. Older builds leave fields zero.
type Node struct {
	ID             base.NodeID
	Build          string
	Uptime         time.Duration
	Ready          bool
	NotReadyReason string
	Groups         []replica.GroupStatus
	Supports       upgrade.Range
	Boots          *witness.Status
	Resources      Resources
	HeardAgo       map[base.NodeID]time.Duration
}

// Resources is what a node can run out of. Zero fields are unknown or do not apply.
type Resources struct {
	DiskFree    uint64 `json:"diskFree,omitempty"`
	DiskSize    uint64 `json:"diskSize,omitempty"`
	MemoryUsed  int64  `json:"memoryUsed,omitempty"`
	MemoryLimit int64  `json:"memoryLimit,omitempty"`
	// CertificateLeft is the time until the node's certificate or one of its issuers
	// expires, and CertificateLifetime the whole validity of that one.
	CertificateLeft     time.Duration `json:"certificateLeftNs,omitempty"`
	CertificateLifetime time.Duration `json:"certificateLifetimeNs,omitempty"`
	// ClockMs is the node's wall clock.
	ClockMs uint64 `json:"clockMs,omitempty"`
	// LostFiles describes files that were recently deleted under the node, and written again.
	LostFiles string `json:"lostFiles,omitempty"`
}

// Shards returns the shards in the order of their key groups.
func (s *Survey) Shards() (shards []Group) {
	for _, rec := range s.View.Shards() {
		g := Group{ID: rec.ID, Lo: rec.Lo, Hi: rec.Hi}
		for _, r := range rec.Replicas {
			g.Replicas = append(g.Replicas, Replica{Node: r.Node, ID: r.ReplicaID, Voter: r.Role == meta.RoleVoter})
		}
		shards = append(shards, g)
	}
	slices.SortFunc(shards, func(a, b Group) int { return a.Lo - b.Lo })
	return shards
}

// Groups returns the system group and then the shards.
func (s *Survey) Groups() []Group { return append([]Group{s.System}, s.Shards()...) }

// Reported indexes the replicas of the nodes that answered.
func (s *Survey) Reported() map[base.GroupID]map[base.NodeID]replica.GroupStatus {
	out := map[base.GroupID]map[base.NodeID]replica.GroupStatus{}
	for _, node := range s.Nodes {
		for _, g := range node.Groups {
			if out[g.Group] == nil {
				out[g.Group] = map[base.NodeID]replica.GroupStatus{}
			}
			out[g.Group][node.ID] = g
		}
	}
	return out
}

// SilentFor returns how long ago any node that answers last heard from each that does not.
// If none has since it started, that is the longest uptime.
func (s *Survey) SilentFor() map[base.NodeID]time.Duration {
	out := map[base.NodeID]time.Duration{}
	for node := range s.Unreachable {
		var heard []time.Duration
		for _, ns := range s.Nodes {
			if ago, ok := ns.HeardAgo[node]; ok {
				heard = append(heard, ago)
			}
			out[node] = max(out[node], ns.Uptime)
		}
		if len(heard) > 0 {
			out[node] = slices.Min(heard)
		}
	}
	return out
}

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs"
)

// What a node and its cluster say about themselves: status, readiness and liveness.

// NodeStatus is what this node says about itself.
func (n *Node) NodeStatus(context.Context) (*NodeStatus, error) {
	id := n.Identity()
	st := &NodeStatus{Cluster: id.Cluster, Version: Version, Engine: id.Engine, Uptime: time.Since(n.started),
		Node: NodeInfo{ID: id.Node, RaftAddr: n.RaftAddr(), GRPCAddr: n.opts.GRPCAddr, HTTPAddr: n.opts.HTTPAddr, Zone: n.opts.Zone, Alive: true}}
	st.Supports, st.DataVersion = VersionRange(n.upgrade.Supports()), id.Version
	st.Boots = (*BootStatus)(n.witness.Status())
	st.Resources, st.HeardAgo = n.resources(), n.witness.HeardAgo()
	st.Ready, st.NotReadyReason = n.readiness(false)
	if v, err := n.metaView(); err == nil {
		st.Revision = v.Revision()
		if rec := v.Node(id.Node); rec != nil {
			st.Node.State = string(rec.State)
		}
	}
	if n.Removed() {
		st.Node.State = string(meta.NodeRemoved)
	}
	if s := n.system.Load(); s != nil {
		gs := GroupStatus(replica.StatusOf(&s.Group))
		gs.Applied = s.Store.Snapshot().AppliedIndex()
		gs.Ready = true
		st.Groups = append(st.Groups, gs)
	}
	n.mu.Lock()
	replicas := make([]*replica.Replica, 0, len(n.mu.replicas))
	for _, r := range n.mu.replicas {
		replicas = append(replicas, r)
	}
	n.mu.Unlock()
	for _, r := range replicas {
		st.Groups = append(st.Groups, GroupStatus(r.Status()))
	}
	slices.SortFunc(st.Groups, func(a, b GroupStatus) int { return int(int64(a.Group) - int64(b.Group)) })
	return st, nil
}

// Ready says whether this node can serve what it hosts, and why not. A node that
// was ready stays so whatever becomes of others; one that restarts is ready when it
// has caught up with the shards that have a leader.
// It also stays ready while a split or move starts a replica here, which NodeStatus
// does wait for.
func (n *Node) Ready() (bool, string) { return n.readiness(true) }

func (n *Node) readiness(exceptArriving bool) (bool, string) {
	n.mu.Lock()
	draining, closed := n.mu.draining, n.mu.closed
	n.mu.Unlock()
	if n.Removed() {
		return false, witness.WhyRemoved(n.opts.NodeID)
	}
	if draining || closed {
		return false, "the node is draining"
	}
	if why := cmp.Or(n.disk.Sick(), n.expiredCertificate()); why != "" {
		return false, why
	}
	v, err := n.metaView()
	if err != nil {
		return false, "the node does not belong to a cluster yet"
	}
	if !n.ownsName(v) {
		return false, n.whyNoMetadata()
	}
	if founding(v) && len(v.Shards()) == 0 {
		return false, "the cluster is being founded"
	}
	why := n.unreadyReplica(v, exceptArriving)
	if why != "" { // a merge or move may have removed the replica since v
		if newer, err := n.metaView(); err == nil && newer.Revision() != v.Revision() {
			why = n.unreadyReplica(newer, exceptArriving)
		}
	}
	return why == "", why
}

// whyNoMetadata says in words what a node waits for that has no copy of the
// metadata.
func (n *Node) whyNoMetadata() string {
	why := "the node has no copy of the cluster's metadata yet"
	if n.Identity().Rejoin {
		why += "; its raft log was lost and it asks its peers to be taken in again"
	}
	if s := n.system.Load(); s != nil && s.LeaderNode() == "" {
		why += "; it knows no leader of the system group"
	}
	return why
}

// Live says whether the process and its disk answer, and whether every group of
// the node goes on; it never fails for lack of a quorum.
func (n *Node) Live() error {
	if err := n.log.Err(); err != nil {
		return err
	}
	if age := n.log.OldestPendingSync(); age > raftgroup.LiveLimit {
		return fmt.Errorf("an fsync of the raft log has not returned for %s: %w", age.Round(time.Second), base.ErrDiskFailed)
	}
	if n.disk.Hung.Load() {
		return nil // raft waits for the disk, which is judged above
	}
	return n.groupsLive(time.Now())
}

// Status asks every node of the cluster; those that do not answer are named.
func (n *Node) Status(ctx context.Context) (*ClusterStatus, error) {
	st, survey, err := n.askNodesAndJobs(ctx)
	if err != nil {
		return nil, err
	}
	d := survey.Diagnose()
	st.Problems, st.Warnings, st.LostQuorum, st.DownFor = d.Problems, d.Warnings, d.LostQuorum, survey.SilentFor()
	return st, nil
}

// askNodesAndJobs is askNodes with the jobs in the survey.
func (n *Node) askNodesAndJobs(ctx context.Context) (*ClusterStatus, *health.Survey, error) {
	recent := make(chan *jobs.Listing, 1)
	go func() { recent <- n.jobs.Recent(ctx) }()
	st, survey, err := n.askNodes(ctx)
	if listing := <-recent; err == nil {
		survey.Jobs, survey.FullKeyspaces = *listing, n.quotas.Full(survey.View)
	}
	return st, survey, err
}

// askNodes returns a status without conclusions, and the same as a survey.
func (n *Node) askNodes(ctx context.Context) (*ClusterStatus, *health.Survey, error) {
	v, err := n.metaView()
	if err != nil {
		return nil, nil, err
	}
	t, err := n.topologyOf(v)
	if err != nil {
		return nil, nil, err
	}
	out := &ClusterStatus{Topology: t, Unreachable: map[base.NodeID]string{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range t.Nodes {
		if node.State == string(meta.NodeRemoved) {
			continue
		}
		wg.Add(1)
		go func() {
			defer wg.Done()
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			st, err := n.statusOf(ctx, node.ID)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				out.Unreachable[node.ID] = err.Error()
				return
			}
			out.Nodes = append(out.Nodes, st)
		}()
	}
	wg.Wait()
	slices.SortFunc(out.Nodes, func(a, b NodeStatus) int { return strings.Compare(string(a.Node.ID), string(b.Node.ID)) })
	return out, n.surveyOf(v, out), nil
}

func (n *Node) surveyOf(v *meta.View, st *ClusterStatus) *health.Survey {
	s := &health.Survey{View: v, System: health.Group{ID: base.SystemGroup}, Unreachable: st.Unreachable,
		AnsweredBy: n.opts.NodeID, NowMs: n.wallMs()}
	for _, srv := range n.system.Load().Raft.GetConfiguration().Configuration().Servers {
		member := health.Replica{Node: base.NodeID(srv.Address), Voter: srv.Suffrage == raft.Voter}
		s.System.Replicas = append(s.System.Replicas, member)
	}
	for _, ns := range st.Nodes {
		node := health.Node{ID: ns.Node.ID, Build: ns.Version, Uptime: ns.Uptime, Ready: ns.Ready,
			NotReadyReason: ns.NotReadyReason, Supports: upgrade.Range(ns.Supports), HeardAgo: ns.HeardAgo,
			Boots: (*witness.Status)(ns.Boots), Resources: health.Resources(ns.Resources)}
		for _, g := range ns.Groups {
			node.Groups = append(node.Groups, replica.GroupStatus(g))
		}
		s.Nodes = append(s.Nodes, node)
	}
	return s
}

// groupsLive fails for a group of this node that hangs.
func (n *Node) groupsLive(now time.Time) error {
	for _, g := range n.groups() {
		if why := g.Hangs(now, raftgroup.LiveLimit); why != "" {
			return fmt.Errorf("%s: %s: %w", g.ID, why, base.ErrUnavailable)
		}
	}
	return nil
}

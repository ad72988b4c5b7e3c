package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
)

// overviewHistory is how many checkpoints and finished operations an overview lists.
const overviewHistory = 20

// Overview describes the whole cluster for the web console. It writes nothing and needs
// no quorum: it uses the local copy of the metadata and the nodes that answer.
func (n *Node) Overview(ctx context.Context) *console.Overview {
	self := string(n.opts.NodeID)
	st, found, statusErr := n.diagnose(ctx)
	v, err := n.metaView()
	switch err = cmp.Or(statusErr, err); {
	case err != nil && n.Identity().Cluster == "":
		return console.Uninitialized(self, n.opts.GRPCAddr, n.emptyNodes())
	case errors.Is(err, base.ErrNotReady) && !n.Removed():
		return console.NoCluster(self, n.whyNoMetadata())
	case err != nil:
		return console.NoCluster(self, err.Error())
	}
	t := st.Topology
	o := &console.Overview{Cluster: string(t.Cluster), AnsweredBy: self, Engine: t.Engine, KeyGroups: t.KeyGroups,
		Replication: v.Cluster().Replication, Problems: found,
		Nodes: overviewNodes(st), Groups: overviewGroups(st, n.systemAsShard()), Checkpoints: overviewCheckpoints(v),
		Operations: n.overviewOperations(ctx, v), States: n.overviewStates(ctx, v, st), Activity: n.overviewActivity(ctx, st)}
	o.Diagnose()
	return o
}

// emptyNodes lists this node and then the others that gossip knows to have no cluster.
func (n *Node) emptyNodes() []string {
	out := []string{fmt.Sprintf("%s=%s", n.opts.NodeID, n.RaftAddr())}
	if n.opts.Gossip == nil {
		return out
	}
	for _, m := range n.opts.Gossip.Members() {
		if m.Unbound && m.Node != n.opts.NodeID {
			out = append(out, fmt.Sprintf("%s=%s", m.Node, m.RaftAddr))
		}
	}
	return out
}

func overviewNodes(st *ClusterStatus) (out []console.Node) {
	for _, info := range st.Topology.Nodes {
		if info.State == string(meta.NodeRemoved) {
			continue
		}
		node := console.Node{ID: string(info.ID), Address: info.GRPCAddr, Zone: info.Zone, State: info.State, Unreachable: st.Unreachable[info.ID],
			DownMs: st.DownFor[info.ID].Milliseconds()}
		for _, ns := range st.Nodes {
			if ns.Node.ID == info.ID {
				node.Version, node.UptimeMs, node.NotReady = ns.Version, ns.Uptime.Milliseconds(), ns.NotReadyReason
				r := ns.Resources
				node.DiskFree, node.DiskSize, node.MemoryUsed, node.MemoryLimit = r.DiskFree, r.DiskSize, r.MemoryUsed, r.MemoryLimit
				node.CertificateLeftMs = r.CertificateLeft.Milliseconds()
			}
		}
		out = append(out, node)
	}
	return out
}

// systemAsShard describes the system group by its newest local configuration.
func (n *Node) systemAsShard() ShardInfo {
	info := ShardInfo{ID: base.SystemGroup}
	if s := n.system.Load(); s != nil {
		for _, srv := range s.Raft.GetConfiguration().Configuration().Servers {
			info.Replicas = append(info.Replicas, ReplicaInfo{Node: base.NodeID(srv.Address), Voter: srv.Suffrage == raft.Voter})
		}
	}
	return info
}

// reportedReplicas indexes the replicas of the nodes that answered.
func reportedReplicas(st *ClusterStatus) map[base.GroupID]map[base.NodeID]GroupStatus {
	out := map[base.GroupID]map[base.NodeID]GroupStatus{}
	for _, ns := range st.Nodes {
		for _, g := range ns.Groups {
			if out[g.Group] == nil {
				out[g.Group] = map[base.NodeID]GroupStatus{}
			}
			out[g.Group][ns.Node.ID] = g
		}
	}
	return out
}

func overviewGroups(st *ClusterStatus, system ShardInfo) (out []console.Group) {
	reported := reportedReplicas(st)
	for _, sh := range append([]ShardInfo{system}, st.Topology.Shards...) {
		g := console.Group{Name: sh.ID.String(), Lo: int(sh.Range.Lo), Hi: int(sh.Range.Hi), Replicas: []console.Replica{}}
		var applied, term uint64
		for node, s := range reported[sh.ID] {
			applied = max(applied, s.Applied) // not Commit, which counts entries that nobody applies
			if s.State == "leader" && s.Term > term {
				g.Leader, term = string(node), s.Term
			}
		}
		for _, want := range sh.Replicas {
			r := console.Replica{Node: string(want.Node), Voter: want.Voter, State: console.ReplicaMissing}
			if s, ok := reported[sh.ID][want.Node]; ok {
				r.State, r.Lag, r.Bytes, r.Damage = s.State, applied-s.Applied, s.DiskBytes, s.Damage
				r.Votes = s.Voter && s.Damage == "" && s.State != "stopped"
				if s.DamageFound {
					r.Damage = cmp.Or(r.Damage, "a scrub found corruption; the node's log names the file")
				}
			} else if st.Unreachable[want.Node] != "" {
				r.State = console.ReplicaUnreachable
			}
			g.Replicas = append(g.Replicas, r)
		}
		out = append(out, g)
	}
	return out
}

func overviewCheckpoints(v *meta.View) (out []console.Checkpoint) {
	all := v.Checkpoints()
	for _, c := range slices.Backward(all[max(0, len(all)-overviewHistory):]) {
		out = append(out, console.Checkpoint{Number: c.Number, Savepoint: c.Savepoint, Phase: string(c.Phase), Error: c.Error,
			Cancelled: cancelled(c), StartedMs: c.CreatedMs, EndedMs: c.EndedMs, NewBytes: c.Totals.NewBytes, ReusedBytes: max(0, c.Totals.FullBytes-c.Totals.NewBytes)})
	}
	return out
}

func (n *Node) overviewOperations(ctx context.Context, v *meta.View) []console.Operation {
	ctx, cancel := context.WithTimeout(ctx, overviewCallTimeout)
	defer cancel()
	var running, finished []console.Operation
	for _, rec := range slices.Backward(v.Operations()) {
		op := console.Operation{ID: rec.ID, Kind: rec.Kind, Subject: operationSubject(v, rec.ID), Phase: rec.Phase,
			Running: !rec.Finished(), Error: rec.Error, StartedMs: rec.CreatedMs}
		fetches, stuck := n.progressOf(ctx, v, rec)
		for _, f := range fetches {
			op.CopiedBytes, op.TotalBytes = op.CopiedBytes+f.Here, op.TotalBytes+f.Due
		}
		if len(stuck) > 0 {
			op.Error = cmp.Or(op.Error, stuck[0].Detail)
		}
		if op.Running {
			running = append(running, op)
		} else if len(finished) < overviewHistory {
			finished = append(finished, op)
		}
	}
	return append(running, finished...)
}

func operationSubject(v *meta.View, id uint64) string {
	if r := v.Rollback(id); r != nil {
		return fmt.Sprintf("to checkpoint %d", r.Checkpoint)
	}
	switch r := v.Rescale(id); {
	case r == nil:
		return ""
	case r.Kind == meta.OperationSplit:
		return fmt.Sprintf("%s at key group %d", r.Left, r.At)
	case r.Kind == meta.OperationMerge:
		return fmt.Sprintf("%s and %s", r.Left, r.Right)
	case r.Kind == meta.OperationReplication:
		return fmt.Sprintf("from %d to %d (%d of %d moves)", r.OldReplication, r.Replication, r.Next, len(r.Moves))
	case r.Kind == meta.OperationMove && len(r.Moves) > 0:
		return fmt.Sprintf("%s from %s to %s", r.Left, r.Moves[0].From, r.Moves[0].To)
	case len(r.Moves) > 0:
		return fmt.Sprintf("%s (%d of %d moves)", r.Node, r.Next, len(r.Moves))
	default:
		return string(r.Node)
	}
}

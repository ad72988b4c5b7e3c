package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// admissionPause lies between two attempts to admit a node.
const admissionPause = 100 * time.Millisecond

// changeNode is the system leader's part in a node's joining or leaving, and in a change of its voters.
func (n *Node) changeNode(v *meta.View, q rescale.Request) error {
	ctx, cancel := context.WithTimeout(n.ctx, rescale.Timeout(n.opts.ElectionTimeout))
	defer cancel()
	s, rec := n.system.Load(), v.Node(q.Spec.Node)
	switch q.Verb {
	case rescale.VerbAdmit:
		return n.admitBound(ctx, s, v, rec)
	case rescale.VerbVoters:
		return s.CheckVoters(ctx, v)
	case rescale.VerbJoined:
		if err := s.CheckJoined(ctx, v, rec.ID); err != nil {
			return err
		}
		return n.checkRebuilt(ctx, v, rec)
	}
	return s.CheckLeft(ctx, rec.ID)
}

// admitBound admits the data directory that a node's record names.
func (n *Node) admitBound(ctx context.Context, s *system.System, v *meta.View, rec *meta.Node) error {
	a := admission{Peers: map[base.NodeID]string{}, Disk: rec.DiskID, Binding: rec.Binding, Version: v.Version(),
		Epoch: rec.Rejoin.Epoch, SystemGeneration: rec.Rejoin.SystemGeneration}
	for _, peer := range v.Nodes() {
		if peer.ID != rec.ID && peer.State != meta.NodeRemoved {
			a.Peers[peer.ID] = peer.RaftAddr
		}
	}
	node := meta.FoundingNode{ID: rec.ID, RaftAddr: rec.RaftAddr}
	// The first calls may fail without cause: the transport remembers for a moment that it
	// refused this disk, and a node that is admitted drops its connections.
	for {
		err := n.admitOne(ctx, s, node, a)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(admissionPause):
		}
	}
}

// checkRebuilt fails until a node is ready and its replicas vote.
func (n *Node) checkRebuilt(ctx context.Context, v *meta.View, node *meta.Node) error {
	st, err := n.statusOf(ctx, node.ID)
	if err != nil {
		return err
	}
	for _, rec := range v.Shards() {
		if r := rec.On(node.ID); r != nil && r.Role == meta.RoleVoter && !st.votes(rec.ID, r.ReplicaID) {
			return fmt.Errorf("the replica of %s on node %s is catching up", rec.ID, node.ID)
		}
	}
	if !st.Ready {
		return fmt.Errorf("node %s is not ready: %s", node.ID, st.NotReadyReason)
	}
	return nil
}

// rebuildFetches is how far the replicas of a replaced node are.
func (n *Node) rebuildFetches(ctx context.Context, v *meta.View, op *meta.Rescale) []ShardFetch {
	heard := n.askProgress(ctx, v, 0)[op.Node]
	ctx, cancel := context.WithTimeout(ctx, progressPatience)
	defer cancel()
	st, _ := n.statusOf(ctx, op.Node) // a silent node shows no progress
	var out []ShardFetch
	for _, m := range op.Moves {
		f := ShardFetch{Group: m.Shard, Due: int64(m.Bytes)}
		if rec := v.Shard(m.Shard); rec == nil || rec.On(op.Node) == nil || st.votes(rec.ID, rec.On(op.Node).ReplicaID) {
			f.Here = f.Due
		} else if p := heard[m.Shard]; p.Due > 0 {
			f.Due, f.Here = p.Due, p.Here
		}
		out = append(out, f)
	}
	return out
}

func (n *Node) statusOf(ctx context.Context, node base.NodeID) (st NodeStatus, err error) {
	raw, err := n.transport.Call(ctx, node, methodStatus, nil)
	if err == nil {
		err = json.Unmarshal(raw, &st)
	}
	return st, err
}

func (st *NodeStatus) votes(g base.GroupID, replica base.ReplicaID) bool {
	return slices.ContainsFunc(st.Groups, func(s GroupStatus) bool {
		return s.Group == g && s.Replica == replica && s.Voter && s.Damage == "" && s.State != "stopped"
	})
}

func (n *Node) serveRescale(ctx context.Context, _ base.NodeID, msg []byte) ([]byte, error) {
	var q rescale.Request
	if err := json.Unmarshal(msg, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	timeout := q.Timeout(n.opts.ElectionTimeout)
	if q.Verb == rescale.VerbWarm || q.Verb == rescale.VerbUnite || q.Verb == rescale.VerbReach {
		timeout /= 2 // these have an answer when their time is up
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if q.Verb == rescale.VerbReach {
		_, err := n.transport.Call(ctx, q.Spec.Node, methodStatus, nil)
		return json.Marshal(rescale.Reply{Reached: err == nil})
	}
	r, err := n.replicaOf(q.Group)
	if err == nil {
		err = r.Healthy()
	}
	if err != nil {
		return nil, err
	}
	return jsonReply(r.ServeRescale(ctx, q))
}

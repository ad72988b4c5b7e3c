package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// admission is what a founder (or, later, a cluster that admits a node) sends
// to a node, and what it answers.
type admission struct {
	Init    *FoundSpec             `json:"init,omitempty"` // forwarded init: found it yourself
	Cluster base.ClusterID         `json:"cluster,omitempty"`
	Node    base.NodeID            `json:"node"`
	Peers   map[base.NodeID]string `json:"peers,omitempty"`

	// Probe asks for a candidate and changes nothing. Object is a key to look for in the store.
	Probe  bool   `json:"probe,omitempty"`
	Object string `json:"object,omitempty"`

	// An add or replace names the disk that it means, and what that starts with.
	Disk             base.DiskID `json:"disk,omitempty"`
	Binding          uint64      `json:"binding,omitempty"`
	Version          int         `json:"version,omitempty"`
	Epoch            uint64      `json:"epoch,omitempty"`
	SystemGeneration uint64      `json:"systemGeneration,omitempty"`
}

type admitted struct {
	Reply    *FoundReply `json:"reply,omitempty"` // of a forwarded init
	Disk     base.DiskID `json:"disk,omitempty"`
	Engine   string      `json:"engine,omitempty"`
	RaftAddr string      `json:"raftAddr,omitempty"`
	GRPCAddr string      `json:"grpcAddr,omitempty"`
	HTTPAddr string      `json:"httpAddr,omitempty"`
	Zone     string      `json:"zone,omitempty"`
}

// serveAdmission is what an unfounded node serves: a forwarded init, or its
// admission to a cluster.
func (n *Node) serveAdmission(ctx context.Context, from base.NodeID, req []byte) ([]byte, error) {
	var a admission
	if err := json.Unmarshal(req, &a); err != nil {
		return nil, base.Invalid("admission", err.Error())
	}
	if a.Node != n.opts.NodeID {
		return nil, &base.Error{Cause: base.ErrIdentity, Field: "nodes", Ordinal: -1,
			Hint: fmt.Sprintf("the node at this address is %s, not %s; correct the list", n.opts.NodeID, a.Node)}
	}
	if a.Probe {
		return json.Marshal(n.describeCandidate(ctx, a.Object))
	}
	if a.Init != nil {
		reply, err := n.Init(ctx, *a.Init)
		return jsonReply(admitted{Reply: reply}, err)
	}
	if a.Cluster == "" {
		return nil, base.Invalid("cluster", "an admission names a cluster")
	}
	if err := n.admit(a, from); err != nil {
		return nil, err
	}
	id := n.Identity()
	return json.Marshal(admitted{Disk: id.Disk, Engine: id.Engine, RaftAddr: n.RaftAddr(), GRPCAddr: n.opts.GRPCAddr,
		HTTPAddr: n.opts.HTTPAddr, Zone: n.opts.Zone})
}

// admit binds this node to a cluster, durably and only once.
func (n *Node) admit(a admission, from base.NodeID) error {
	n.foundMu.Lock()
	defer n.foundMu.Unlock()
	switch have := n.Identity().Cluster; {
	case a.Disk != "" && a.Disk != n.Identity().Disk:
		return fmt.Errorf("node %s has another data directory than when the operation started; run keelctl node replace %s: %w", a.Node, a.Node, base.ErrIdentity)
	case a.Version > n.opts.MaxClusterVersion:
		return upgrade.NewerVersion(a.Version, n.opts.MaxClusterVersion)
	case have == a.Cluster:
		return nil
	case have != "":
		return &base.Error{Cause: base.ErrAlreadyFounded, Field: "nodes", Ordinal: -1,
			Hint: fmt.Sprintf("node %s belongs to cluster %s; give it an empty data directory, or leave it out", n.opts.NodeID, have)}
	}
	if err := n.addresses.Learn(a.Peers); err != nil {
		return err
	}
	if a.Epoch != 0 {
		if err := n.witness.BeginEpoch(n.ctx, a.Epoch); err != nil {
			return err
		}
	}
	err := n.changeIdentity(func(id *Identity) {
		id.Cluster, id.SystemGeneration, id.Binding = a.Cluster, cmp.Or(a.SystemGeneration, 1), a.Binding
		id.Version, id.History.Epoch = max(id.Version, a.Version), max(id.History.Epoch, a.Epoch)
	})
	if err != nil {
		return err
	}
	failpoint.Hit("cluster.found.admitted-here")
	n.logger.Info("admitted to a cluster", "cluster", string(a.Cluster), "by", string(from))
	// The connection that this came by is closed by SetCluster; the admission
	// is asked for again and then answered at once.
	if err := n.transport.SetCluster(a.Cluster); err != nil {
		return err
	}
	return n.joinSystem()
}

// admitAll admits every node that is not a member yet, and says in words what
// is still missing.
func (n *Node) admitAll(ctx context.Context, s *system.System, v *meta.View, spec meta.FoundingSpec) string {
	peers := map[base.NodeID]string{}
	spec.Nodes = slices.Clone(spec.Nodes)
	for i, m := range spec.Nodes {
		if rec := v.Node(m.ID); rec != nil { // a repeated init may have corrected the address
			spec.Nodes[i].RaftAddr = rec.RaftAddr
		}
		peers[m.ID] = spec.Nodes[i].RaftAddr
	}
	peers[n.opts.NodeID] = n.RaftAddr()
	problem := ""
	for _, m := range spec.Nodes {
		if rec := v.Node(m.ID); rec != nil && rec.DiskID != "" {
			continue
		}
		if err := n.admitOne(ctx, s, m, admission{Peers: peers}); err != nil {
			problem = fmt.Sprintf("node %s at %s: %v", m.ID, m.RaftAddr, err)
			if errors.Is(err, base.ErrUnavailable) {
				problem += "; start it, or repeat the init with its --raft-addr"
			}
			n.logger.Warn("admitting a node", "admitted", string(m.ID), "addr", m.RaftAddr, "error", err)
		}
	}
	return problem
}

func (n *Node) admitOne(ctx context.Context, s *system.System, m meta.FoundingNode, ask admission) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	id := n.Identity()
	a := admitted{Disk: id.Disk, Engine: id.Engine, RaftAddr: n.RaftAddr(), GRPCAddr: n.opts.GRPCAddr, HTTPAddr: n.opts.HTTPAddr, Zone: n.opts.Zone}
	if m.ID != n.opts.NodeID {
		ask.Cluster, ask.Node = id.Cluster, m.ID
		msg, err := json.Marshal(ask)
		if err != nil {
			return err
		}
		raw, err := n.transport.Call(ctx, m.ID, methodAdmission, msg)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(raw, &a); err != nil {
			return fmt.Errorf("reading the admission's answer: %v: %w", err, base.ErrInternal)
		}
	}
	if a.Engine != id.Engine {
		return &base.Error{Cause: base.ErrIdentity, Field: "engine", Ordinal: -1,
			Hint: fmt.Sprintf("node %s runs engine %s, this one %s; they must be the same", m.ID, a.Engine, id.Engine)}
	}
	_, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		return meta.AdmitNodeTxn(v, meta.Node{ID: m.ID, DiskID: a.Disk, RaftAddr: m.RaftAddr, GRPCAddr: a.GRPCAddr, HTTPAddr: a.HTTPAddr, Zone: a.Zone})
	})
	return err
}

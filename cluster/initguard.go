package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// What keeps a node that lost its disk from starting a second cluster, and from answering for one.

const (
	emptyPeersPause = 100 * time.Millisecond
	// callerMemory is longer than the pause between a member's attempts to reach a peer.
	callerMemory = 3 * time.Second
)

// lastCaller is the member of a cluster that last connected while this node had none. A
// cluster that has grown from this node is not among the listed nodes, but keeps calling.
type lastCaller struct {
	mu   sync.Mutex
	peer transport.Identity
	at   time.Time
}

func (c *lastCaller) note(peer transport.Identity) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peer, c.at = peer, time.Now()
}

func (c *lastCaller) recent() (transport.Identity, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peer, !c.at.IsZero() && time.Since(c.at) < callerMemory
}

// adviceForEmptyNode does not suggest a new cluster while an existing one looks for this node.
func (c *lastCaller) adviceForEmptyNode() string {
	if peer, called := c.recent(); called {
		return fmt.Sprintf("this node has an empty data directory, but node %s of cluster %s is looking for it; "+
			"run keelctl cluster status with the other nodes as --endpoints, which says whether to run keelctl node replace or to recover the cluster", peer.Node, peer.Cluster)
	}
	return "if the cluster exists, run keelctl node add or node replace with its other nodes as --endpoints; " +
		"otherwise found the cluster with: keelctl cluster init --nodes id=raft-address,... " +
		"(with --restore to continue from a backup)"
}

// awaitEmptyPeers returns nothing once a majority of the listed nodes, this one included, is
// known to belong to no cluster. If ctx ends first, the reply says what is missing.
func (n *Node) awaitEmptyPeers(ctx context.Context, listed map[base.NodeID]string) (*FoundReply, error) {
	if len(listed) == 0 { // nobody to ask, so give the members of a former cluster time to call
		select {
		case <-time.After(3*n.opts.CheckInterval/2 - time.Since(n.started)):
		case <-ctx.Done():
			return &FoundReply{Phase: meta.PhaseFoundAdmit, Problem: "the node has only just started"}, nil
		}
	}
	var silent []string
	for {
		now, err := n.silentPeers(ctx, listed)
		if n.Identity().Cluster != "" { // another init was faster, and the peers are its members
			return nil, nil
		}
		if peer, called := n.caller.recent(); called && len(listed) == 0 && err == nil {
			err = n.clusterExists(peer.Node, peer.Cluster)
		}
		if err != nil || 2*len(now) <= len(listed) {
			return nil, err
		}
		if ctx.Err() == nil || silent == nil {
			silent = now
		}
		select {
		case <-time.After(emptyPeersPause):
		case <-ctx.Done():
			return &FoundReply{Phase: meta.PhaseFoundAdmit, Problem: "a majority of the listed nodes must confirm that they belong to no cluster; " +
				"start them or correct their addresses, which must be those of --raft-addr: " +
				strings.Join(silent, "; ")}, nil
		}
	}
}

// silentPeers describes the listed nodes that do not answer. It fails if one of them, or a
// node that gossip knows, belongs to a cluster.
func (n *Node) silentPeers(ctx context.Context, listed map[base.NodeID]string) ([]string, error) {
	ask := maps.Clone(listed)
	if n.opts.Gossip != nil {
		for _, m := range n.opts.Gossip.Members() {
			if !m.Unbound && m.Node != n.opts.NodeID && ask[m.Node] == "" {
				ask[m.Node] = m.RaftAddr
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, witness.ProbeTimeout)
	defer cancel()
	nodes := slices.Sorted(maps.Keys(ask))
	clusters, errs := make([]base.ClusterID, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { clusters[i], errs[i] = n.clusterAt(ctx, node, ask[node]) })
	}
	wg.Wait()
	var silent []string
	for i, node := range nodes {
		if clusters[i] != "" {
			return nil, n.clusterExists(node, clusters[i])
		}
		if errs[i] != nil && listed[node] != "" {
			silent = append(silent, fmt.Sprintf("node %s at %s: %v", node, ask[node], errs[i]))
		}
	}
	return silent, nil
}

// clusterAt returns the cluster of the node at an address; it is empty if there is none.
func (n *Node) clusterAt(ctx context.Context, node base.NodeID, addr string) (base.ClusterID, error) {
	msg, err := json.Marshal(admission{Node: node, Probe: true})
	if err != nil {
		return "", err
	}
	switch id, _, err := n.transport.Inspect(ctx, node, addr, msg); id.Node {
	case node: // the handshake has told it, whatever an older build makes of the probe
		return id.Cluster, nil
	case "":
		return "", err
	default:
		return "", fmt.Errorf("this is %s: %w", id.Node, base.ErrIdentity)
	}
}

func (n *Node) clusterExists(member base.NodeID, cluster base.ClusterID) error {
	self := n.opts.NodeID
	return &base.Error{Cause: base.ErrAlreadyFounded, Field: "nodes", Ordinal: -1, Hint: fmt.Sprintf(
		"node %s already belongs to cluster %s, and node %s has an empty data directory; nothing was changed. If %s lost its disk, run "+
			"`keelctl node replace %s` against the other nodes; if it is new, `keelctl node add`. To start a new cluster, stop the old nodes "+
			"and give all listed nodes empty directories", member, cluster, self, self, self)}
}

// notAdmittedBy explains a refusal that means that the first listed node has a cluster, and
// is nil for any other. It stays retryable: that node may be about to admit this one.
func (n *Node) notAdmittedBy(first base.NodeID, refusal error) error {
	if !errors.Is(refusal, base.ErrNotFounded) {
		return nil
	}
	return &base.Error{Cause: base.ErrNotReady, Field: "nodes", Ordinal: -1, Hint: fmt.Sprintf(
		"node %s belongs to a cluster and has not admitted node %s; if %[2]s lost its disk, run `keelctl node replace %[2]s` against the other nodes", first, n.opts.NodeID)}
}

// serving returns the system group unless the cluster has no shards yet. An initialization
// that waits for its nodes may never finish, and must not pass for an empty cluster.
func (n *Node) serving() (*system.System, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	v, err := s.View()
	if err != nil || v.Cluster() != nil && (!founding(v) || len(v.Shards()) > 0) {
		return s, nil // the caller meets the error itself
	}
	hint := "the cluster is being initialized"
	if op, _, _ := v.FoundingOperation(); op != nil {
		hint += strings.TrimSuffix(fmt.Sprintf(", in phase %s: %s", op.Phase, op.Error), ": ")
	}
	return nil, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: emptyPeersPause, Hint: hint + "; see keelctl operation list"}
}

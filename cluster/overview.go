package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/overview"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
)

// Overview describes the whole cluster for the web console. It writes nothing and needs
// no quorum: it uses the local copy of the metadata and the nodes that answer.
func (n *Node) Overview(ctx context.Context) *console.Overview {
	self := string(n.opts.NodeID)
	_, survey, err := n.askNodesAndJobs(ctx)
	switch {
	case err != nil && n.Identity().Cluster == "":
		return console.Uninitialized(self, n.opts.GRPCAddr, n.emptyNodes())
	case errors.Is(err, base.ErrNotReady) && !n.Removed():
		return console.NoCluster(self, n.whyNoMetadata())
	case err != nil:
		return console.NoCluster(self, err.Error())
	}
	return n.overview.Build(ctx, survey)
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

// overviewHost implements overview.Node.
type overviewHost struct{ replicaHost }

func (h overviewHost) RunningReplicas() []*replica.Replica { return h.n.runningReplicas() }

func (h overviewHost) Progress(ctx context.Context, v *meta.View, op *meta.Operation) (p overview.Progress) {
	fetches, stuck := h.n.progressOf(ctx, v, op)
	for _, f := range fetches {
		p.Here, p.Due = p.Here+f.Here, p.Due+f.Due
	}
	if len(stuck) > 0 {
		p.Stuck = stuck[0].Detail
	}
	return p
}

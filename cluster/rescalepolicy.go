package cluster

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// RescalePolicy says which operations start by themselves. The zero value starts none.
type RescalePolicy struct {
	// RepairAfter is how long a node may be unreachable before it is drained. Unless it is
	// 0, shards with too few replicas get more as soon as a node can take them.
	RepairAfter time.Duration
	Balance     bool
	// A shard is split above SplitBytes, or above SplitOps mutations and reads per second.
	SplitBytes, SplitOps uint64
}

const (
	// policyChecks is how many check intervals pass between two looks of the policy.
	policyChecks = 5
	// loadChecks is over about how many check intervals a replica's load is averaged.
	loadChecks = 10
)

func (n *Node) policyLoop() {
	tick := time.NewTicker(policyChecks * n.opts.CheckInterval)
	defer tick.Stop()
	awaySince := map[base.NodeID]time.Time{}
	var blocked []string
	for n.opts.Rescale != (RescalePolicy{}) {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		if s, v := n.systemLeader(); s == nil || founding(v) {
			clear(awaySince)
		} else if facts, err := n.survey(n.ctx); err == nil {
			before := blocked
			blocked = n.applyPolicy(v, facts, n.lostNodes(v, facts, awaySince))
			for _, why := range blocked {
				if !slices.Contains(before, why) {
					n.logger.Warn("an automatic repair is not possible now", "error", why)
				}
			}
		}
	}
}

// lostNodes returns the nodes that a majority has failed to reach at every look for
// RepairAfter. One overloaded node cannot declare the others lost.
func (n *Node) lostNodes(v *meta.View, facts *rescale.Facts, awaySince map[base.NodeID]time.Time) (lost []base.NodeID) {
	for _, rec := range v.Nodes() {
		switch since, away := awaySince[rec.ID]; {
		case n.opts.Rescale.RepairAfter == 0 || rec.State == meta.NodeRemoved || facts.Up[rec.ID] || !n.majorityMisses(v, rec.ID):
			delete(awaySince, rec.ID)
		case !away:
			awaySince[rec.ID] = time.Now()
		case time.Since(since) >= n.opts.Rescale.RepairAfter:
			lost = append(lost, rec.ID)
		}
	}
	return lost
}

func (n *Node) majorityMisses(v *meta.View, node base.NodeID) bool {
	var requests []rescale.Request
	for _, rec := range v.Nodes() {
		if rec.State == meta.NodeMember {
			requests = append(requests, rescale.Request{Verb: rescale.VerbReach, Node: rec.ID, Spec: meta.RescaleSpec{Node: node}})
		}
	}
	misses := 0
	for _, reply := range n.askAll(v, requests) {
		if reply.Err == nil && !reply.Reached {
			misses++
		}
	}
	return 2*misses > len(requests)
}

// applyPolicy starts at most one operation. It returns why repairs were refused.
func (n *Node) applyPolicy(v *meta.View, facts *rescale.Facts, lost []base.NodeID) (blocked []string) {
	ctx, cancel := context.WithTimeout(n.ctx, system.ProposeTimeout)
	defer cancel()
	for _, op := range v.RunningRescales() {
		for _, node := range lost {
			if !rescale.Needs(v, op, node) {
				continue
			}
			if err := n.abortRescale(ctx, op.ID, fmt.Sprintf("aborted because node %s has been unreachable for too long", node), false); err != nil {
				n.logger.Debug("aborting an operation that needs a lost node", "operation", op.ID, "error", err)
			}
		}
	}
	p := n.opts.Rescale
	policy := rescale.Policy{Fill: p.RepairAfter > 0, Balance: p.Balance, SplitBytes: p.SplitBytes, SplitOps: float64(p.SplitOps)}
	for _, want := range policy.Intents(v, facts, lost) {
		switch plan, err := n.startRescale(ctx, facts, want, false); {
		case err == nil && plan.Operation != 0:
			return blocked
		case err != nil && want.Kind == meta.OperationDrain:
			blocked = append(blocked, fmt.Sprintf("draining node %s: %v", want.Node, err))
		case err != nil:
			n.logger.Debug("an automatic operation is not possible now", "kind", want.Kind, "error", err)
		}
	}
	return blocked
}

// loadMeter averages a replica's mutations and reads per second. It starts from zero in
// each epoch, so that the halves of a split are not judged by their parent's load.
type loadMeter struct {
	reads atomic.Uint64
	rate  atomic.Uint64 // the bits of a float64

	// These belong to the check loop.
	last *raftfsm.Header
	at   time.Time
}

func (m *loadMeter) perSecond() float64 { return math.Float64frombits(m.rate.Load()) }

func (m *loadMeter) sample(h *raftfsm.Header, now time.Time) {
	rate, reads := 0.0, m.reads.Swap(0)
	if m.last != nil && m.last.Epoch == h.Epoch && now.After(m.at) {
		rate = m.perSecond()
		rate += (float64(h.Sequence-m.last.Sequence+reads)/now.Sub(m.at).Seconds() - rate) / loadChecks
	}
	m.rate.Store(math.Float64bits(rate))
	m.last, m.at = h, now
}

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/overview"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// NodeMemory is what one node uses, or why it did not say.
type NodeMemory struct {
	Node  base.NodeID
	Usage []memory.Usage
	Err   error
}

type memoryRequest struct {
	ByShard bool `json:"by_shard"`
}

// Memory asks one node, or all if only is empty. It needs no quorum.
func (n *Node) Memory(ctx context.Context, only base.NodeID, byShard bool) (all []NodeMemory, err error) {
	v, err := n.metaView()
	if err != nil {
		return nil, err
	}
	requests := map[base.NodeID]memoryRequest{}
	for _, node := range v.Nodes() {
		if node.State != meta.NodeRemoved && (only == "" || node.ID == only) {
			requests[node.ID] = memoryRequest{byShard}
		}
	}
	if len(requests) == 0 {
		return nil, fmt.Errorf("node %q is not a member; see `keelctl node list`: %w", only, base.ErrNotFound)
	}
	take := func(node base.NodeID, usage []memory.Usage, err error) {
		all = append(all, NodeMemory{node, usage, err})
	}
	overview.CallEach(ctx, n.transport, methodMemory, requests, take)
	slices.SortFunc(all, func(a, b NodeMemory) int { return cmp.Compare(a.Node, b.Node) })
	return all, nil
}

func (n *Node) serveMemory(_ context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var q memoryRequest
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	if !q.ByShard {
		return json.Marshal(n.opts.Memory.Report())
	}
	var usage []memory.Usage
	for r, store := range n.eachStore {
		add := func(pool memory.Pool, state string, bytes int64) {
			if bytes > 0 {
				usage = append(usage, memory.Usage{Pool: pool, Shard: uint64(r.ID), State: state, Bytes: bytes})
			}
		}
		memtables := store.Stats().ByFamilyMemtableBytes
		add(memory.Memtables, "", int64(memtables[engine.MetaFamily]))
		for _, d := range r.Machine().Header().Declarations() {
			add(memory.Memtables, d.Keyspace+"/"+d.Name, int64(memtables[d.ID]))
		}
		if cached, ok := store.(*accel.Store); ok {
			add(memory.StateCache, "", int64(cached.CacheStats().Bytes))
		}
		add(memory.LogCache, "", r.Log.CacheBytes())
		add(memory.MergeTails, "", r.Machine().TailBytes())
	}
	slices.SortStableFunc(usage, func(a, b memory.Usage) int { return cmp.Compare(a.Shard, b.Shard) })
	return json.Marshal(usage)
}

var (
	memoryDesc      = prometheus.NewDesc("keelstate_memory_bytes", "Bytes that a pool of the memory budget holds.", []string{"pool"}, nil)
	memoryLimitDesc = prometheus.NewDesc("keelstate_memory_limit_bytes", "Bytes that a pool of the memory budget may hold.", []string{"pool"}, nil)
)

func collectMemory(ch chan<- prometheus.Metric, budget *memory.Budget) {
	for _, u := range budget.Report() {
		ch <- prometheus.MustNewConstMetric(memoryDesc, prometheus.GaugeValue, float64(u.Bytes), string(u.Pool))
		ch <- prometheus.MustNewConstMetric(memoryLimitDesc, prometheus.GaugeValue, float64(u.Limit), string(u.Pool))
	}
}

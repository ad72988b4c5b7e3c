package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/memory"
)

const (
	// flushPercent of the memtables' limit is below the 87 at which RocksDB flushes
	// whichever store is written next, however little that one holds.
	flushPercent = 75
	// maxReliefFlushes bounds the flushes of one check.
	maxReliefFlushes = 16
	// emptyMemtableBytes is about what a memtable takes again right after a flush.
	emptyMemtableBytes = 256 << 10
)

// watchMemory frees what the stores hold while the budget is nearly used up.
func (n *Node) watchMemory() {
	budget := n.opts.Memory
	budget.Track(memory.LogCache, n.log.CacheBytes)
	budget.Track(memory.Appends, n.transport.QueuedBytes)
	budget.Track(memory.MergeTails, func() (sum int64) {
		for _, r := range n.runningReplicas() {
			sum += r.Machine().TailBytes()
		}
		return sum
	})
	tick := time.NewTicker(n.opts.CheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		budget.RelieveProcess()
		if err := errors.Join(n.relieveHeap(), n.flushLargest()); err != nil { // a failed store is reported elsewhere
			n.logger.Debug("freeing memory", "error", err)
		}
	}
}

// eachStore yields the stores of the running replicas.
func (n *Node) eachStore(yield func(*replica.Replica, engine.Store) bool) {
	for _, r := range n.runningReplicas() {
		store, release, err := r.Machine().Store()
		if err != nil {
			continue
		}
		more := yield(r, store)
		if release(); !more {
			return
		}
	}
}

func (n *Node) relieveHeap() (err error) {
	was := n.opts.Memory.Tight()
	if !n.opts.Memory.CheckHeap() {
		return nil
	}
	if !was {
		n.logger.Warn("memory is nearly used up, so the node takes fewer writes at once; see `keelctl node memory`, or raise --memory")
	}
	for _, store := range n.eachStore {
		if cached, ok := store.(*accel.Store); ok {
			err = errors.Join(err, cached.WriteBack())
		}
	}
	return err
}

func (n *Node) flushLargest() (err error) {
	full := func() bool { return n.opts.Memory.Above(memory.Memtables, flushPercent) }
	if !full() {
		return nil
	}
	sizes := map[*replica.Replica]uint64{}
	for r, store := range n.eachStore {
		for _, size := range store.Stats().ByFamilyMemtableBytes {
			sizes[r] += size - min(size, emptyMemtableBytes)
		}
	}
	largest := slices.SortedFunc(maps.Keys(sizes), func(a, b *replica.Replica) int { return cmp.Compare(sizes[b], sizes[a]) })
	for _, r := range largest[:min(len(largest), maxReliefFlushes)] {
		if sizes[r] > 0 && full() {
			err = errors.Join(err, r.Flush())
		}
	}
	return err
}

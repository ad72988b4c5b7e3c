// Package memory divides a node's memory budget among its caches and queues, reports
// their use, and tells them when the Go heap is nearly full (docs/config.md, "Memory").
package memory

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Pool names a use of memory.
type Pool string

// The pools. Memtables is a part of BlockCache, and those after GoHeap are parts of that.
const (
	Process       Pool = "process"
	BlockCache    Pool = "block-cache"
	Memtables     Pool = "memtables"
	GoHeap        Pool = "go-heap"
	StateCache    Pool = "state-cache"
	LogCache      Pool = "log-cache"
	Requests      Pool = "requests"
	PendingWrites Pool = "pending-writes"
	Appends       Pool = "appends"
	Answers       Pool = "answers"
	MergeTails    Pool = "merge-tails"
)

// share is a pool's part of the budget, and the least with which the largest request works.
type share struct {
	pool           Pool
	divisor, least int64
}

var shares = []share{
	{Process, 1, 0},
	{BlockCache, 2, 0},
	{Memtables, 5, 0},
	{GoHeap, 2, 0},
	{StateCache, 16, 0},
	{LogCache, 16, 16 << 20},
	{Requests, 4, 128 << 20},
	{PendingWrites, 8, 64 << 20},
	{Appends, 8, 64 << 20},
	{Answers, 8, 32 << 20},
	{MergeTails, 4, 64 << 20},
}

// Usage is the state of a pool, or of one shard's or state's part of it.
type Usage struct {
	Pool  Pool   `json:"pool"`
	Shard uint64 `json:"shard,omitempty"`
	State string `json:"state,omitempty"`
	Bytes int64  `json:"bytes"`
	Limit int64  `json:"limit,omitempty"`
}

// Budget is the memory of one node. A nil Budget tracks nothing and has limits of 0, which
// leaves each pool its own default.
type Budget struct {
	Total int64
	// AllOnHeap gives the Go heap the whole budget, for an engine without native memory.
	AllOnHeap bool
	// ReleaseNative, if set, gives the system the free memory outside of the Go heap.
	ReleaseNative func()

	// rested is when RelieveProcess may work again.
	rested time.Time

	meters sync.Map // of func() int64, by Pool
	tight  atomic.Bool
}

// Limit returns the bytes that a pool may hold.
func (b *Budget) Limit(p Pool) int64 {
	switch {
	case b == nil:
		return 0
	case p == GoHeap && b.AllOnHeap:
		return b.Total
	}
	s := shares[slices.IndexFunc(shares, func(s share) bool { return s.pool == p })]
	return max(b.Total/s.divisor, s.least)
}

// Track sets the function that measures a pool.
func (b *Budget) Track(p Pool, used func() int64) {
	if b != nil {
		b.meters.Store(p, used)
	}
}

func (b *Budget) measure(p Pool) (u Usage, tracked bool) {
	if b != nil {
		if used, ok := b.meters.Load(p); ok {
			return Usage{Pool: p, Bytes: used.(func() int64)(), Limit: b.Limit(p)}, true
		}
	}
	return Usage{}, false
}

// Measure returns the use of one pool, which is zero if it is not tracked.
func (b *Budget) Measure(p Pool) Usage {
	u, _ := b.measure(p)
	return u
}

// Report measures the tracked pools.
func (b *Budget) Report() (all []Usage) {
	for _, s := range shares {
		if u, tracked := b.measure(s.pool); tracked {
			all = append(all, u)
		}
	}
	return all
}

// Above reports whether a pool holds more than a percentage of its limit.
func (b *Budget) Above(p Pool, percent int64) bool {
	u, _ := b.measure(p)
	return u.Bytes > u.Limit/100*percent
}

// The heap is tight from the first percentage of its limit until it falls below the second.
const tightPercent, relaxedPercent = 75, 60

// CheckHeap updates Tight and returns it. The limits of the heap's pools add up to more than
// its own, because they are rarely full together.
func (b *Budget) CheckHeap() bool {
	b.tight.Store(b.Above(GoHeap, tightPercent) || b.Tight() && b.Above(GoHeap, relaxedPercent))
	return b.Tight()
}

// Tight reports whether caches should be written back and queues kept short.
func (b *Budget) Tight() bool { return b != nil && b.tight.Load() }

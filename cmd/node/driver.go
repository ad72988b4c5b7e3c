package main

import (
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/rocks"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// newDriver makes the storage engine, and the memory budget that it is a part of.
func newDriver(c *config) (engine.Driver, *memory.Budget, error) {
	budget := &memory.Budget{Total: c.memory, AllOnHeap: c.engine == mem.Name}
	budget.GovernProcess()
	if c.engine == mem.Name {
		return mem.NewDriver(), budget, nil
	}
	cache := budget.Limit(memory.BlockCache)
	d, err := rocks.NewDriver(rocks.Options{MemoryBytes: cache, WriteBufferShare: float64(budget.Limit(memory.Memtables)) / float64(cache)})
	if err != nil {
		return nil, nil, fmt.Errorf("starting the storage engine: %w", err)
	}
	cached := accel.NewDriver(d, budget.Limit(memory.StateCache))
	budget.ReleaseNative = rocks.ReleaseFreeMemory
	budget.Track(memory.BlockCache, func() int64 { return int64(d.CacheBytes()) })
	budget.Track(memory.Memtables, func() int64 { return int64(d.MemtableBytes()) })
	budget.Track(memory.StateCache, func() int64 {
		used, _ := cached.Memory()
		return used
	})
	return cached, budget, nil
}

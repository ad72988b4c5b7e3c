package memory

import (
	"fmt"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// gcPercent lets a small heap grow further between collections. The limit bounds a large one.
const gcPercent = 300

// GovernProcess applies the budget to the Go runtime, and tracks the heap and the process.
func (b *Budget) GovernProcess() {
	debug.SetMemoryLimit(b.Limit(GoHeap))
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	b.Track(GoHeap, liveHeap)
	b.Track(Process, resident)
}

// restFactor keeps releases, during which allocations wait, to a small part of the time.
const restFactor = 50

// RelieveProcess releases free native memory if the process exceeds the budget. One goroutine calls it now and then.
func (b *Budget) RelieveProcess() {
	if b == nil || b.ReleaseNative == nil || time.Now().Before(b.rested) || !b.Above(Process, 100) {
		return
	}
	begun := time.Now()
	b.ReleaseNative()
	b.rested = time.Now().Add(restFactor * time.Since(begun))
}

// liveHeap is what the last collection found in use.
func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// resident is 0 on a system without /proc.
func resident() int64 {
	var virtual, pages int64
	text, err := os.ReadFile("/proc/self/statm")
	if err == nil {
		_, err = fmt.Sscan(string(text), &virtual, &pages)
	}
	if err != nil {
		return 0
	}
	return pages * int64(os.Getpagesize())
}

package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// BenchmarkDiskWithTTL writes 10 million distinct keys, of which the last million are
// alive, on a simulated clock. Cleanup runs as on a node with the default period. The
// live set is a compacted store of the last million alone.
func BenchmarkDiskWithTTL(b *testing.B) {
	const perEntry, liveEntries, entries, stepMs = 1000, 1000, 10_000, 100
	ttl := state.TTL{Ms: liveEntries * stepMs}
	fill := func(first int) (r *replica, peak uint64) {
		r = emptyReplica(b, newDriver(b, "rocks"), raftfsm.Options{})
		r.found()
		r.setTTL(ttl)
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 100)
		for entry := first; entry <= entries; entry++ {
			ms := make([]state.Mutation, perEntry)
			for i := range ms {
				_, _ = random.Read(value) // it never fails
				ms[i] = put(fmt.Sprintf("%016x", random.Uint64()), string(value))
			}
			elapsed := uint64(entry * stepMs)
			r.at(1000+elapsed, ms...)
			r.log[len(r.log)-1].Command = nil // nothing is replayed
			r.must(r.publish())
			if elapsed%ttl.CompactionPeriodMs() == 0 {
				peak = max(peak, r.store.Stats().DiskBytes)
				r.reclaim()
			}
		}
		return r, peak
	}
	for b.Loop() {
		live, _ := fill(entries - liveEntries + 1)
		live.must(live.store.Compact())
		all, peak := fill(1)
		size := float64(live.store.Stats().DiskBytes)
		b.ReportMetric(size/1e6, "live-MB")
		b.ReportMetric(float64(all.store.Stats().DiskBytes)/size, "settled/live")
		b.ReportMetric(float64(peak)/size, "before-cleanup/live")
	}
}

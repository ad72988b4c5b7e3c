package main

import (
	"fmt"
	"slices"
)

func valueScenarios() []scenario {
	return slices.Concat(
		bothWays("V1", "another cluster at the same addresses gets no write", func(t *trial) {
			t.open()
			t.wantList(low)
			t.With(func() { t.ID = "other" })
			t.want(t.add(low, "a"), "error identity_mismatch not_applied")
			t.wantApplied()
		}),
		bothWays("V2", "the highest barrier of a write or read is passed on", func(t *trial) {
			t.With(t.splitLocked)
			t.open()
			t.wantBarrier(3, func() { t.want(t.add(high, "a"), "ok") })
			t.wantBarrier(5, func() { t.wantList(high, "a") })
		}),
		bothWays("V3", "the revision of a declaration is passed on", func(t *trial) {
			t.open()
			t.want(t.add(low, "a"), "ok")
			t.With(func() { t.Lagging, t.Revision = t.TopologyLocked(), 70 })
			t.ok("declare int32")
			t.want(t.add("1", "b"), "ok")
			t.check(t.arrival("b").MetadataRevision == 70, "the write does not have revision 70")
			t.wantList("1", "b")
			t.With(func() { t.check(t.ReadRevision == 70, "the read does not have revision 70") })
		}),
		[]scenario{{"V2 V3", "the position of broadcast state is passed on", "broadcast", func(t *trial) {
			t.open()
			t.With(func() { t.Revision = 69 })
			t.wantBarrier(7, func() { t.ok("put k a") })
			t.ok("lookup k")
			t.With(func() { t.check(t.Freshness.GetSeen() == 70, "freshness.seen is not 70: %v", t.Freshness) })
		}}},
	)
}

// wantBarrier shows the client a barrier in one call. It must pass that on, also after it has seen a lower one.
func (t *trial) wantBarrier(barrier uint64, call func()) {
	t.With(func() { t.Barrier = barrier })
	call()
	t.With(func() { t.Barrier = 1 })
	for i := range 2 {
		value := fmt.Sprint(barrier, ".", i)
		t.want(t.add(low, value), "ok")
		t.check(t.arrival(value).BarrierSeen == barrier, "the write of %s does not have barrier %d", value, barrier)
	}
}

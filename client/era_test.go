package keel

import (
	"errors"
	"testing"
	"time"
)

// A recovery raises the incarnation without a checkpoint. The client may hear of it from
// the topology, from renewing its lease, or only from its write.
func TestANewIncarnationIsReportedOnceWhoeverNotices(t *testing.T) {
	for _, notices := range []string{"the topology", "the lease", "the write"} {
		f, lease := newFake(t, 1), time.Minute
		if notices == "the lease" {
			lease = 30 * time.Millisecond
		}
		c := f.client(WithSessionLease(lease))
		v := f.value(c)
		if _, err := v.Set(testContext(t), "a", "before"); err != nil {
			t.Fatal(err)
		}
		f.Change(notices != "the topology", func() { f.Incarnation, f.Sessions[1].Ended = 1, true })
		waitFor(t, func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return notices == "the write" || c.topo.Load().incarnation == 1 || c.mu.session == nil
		})
		if _, err := v.Set(testContext(t), "a", "refused"); !errors.Is(err, ErrIncarnation) {
			t.Fatalf("%s notices: %v", notices, err)
		}
		if _, err := v.Set(testContext(t), "a", "after"); err != nil {
			t.Fatalf("%s notices: %v", notices, err)
		}
		wantApplied(t, f, "before", "after")
	}
}

//go:build linux

package runner

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
)

func TestEachShardIsTimedUntilItsOwnReplicasAgree(t *testing.T) {
	const quick = 4 * time.Second
	for name, c := range map[string]struct {
		hashing    time.Duration
		back       time.Duration // when the second replicas answer again
		hash       string        // of the second replica of the last shard
		same, live check.Verdict
	}{
		"in time":  {quick, 19 * time.Second, "aa", check.Pass, check.Pass},
		"late":     {quick, 31 * time.Second, "aa", check.Pass, check.Fail},
		"never":    {quick, time.Hour, "aa", check.Unknown, check.Fail},
		"slow":     {12 * time.Second, 0, "aa", check.Pass, check.Pass},
		"too slow": {31 * time.Second, 0, "aa", check.Pass, check.Fail},
		"differ":   {quick, 0, "bb", check.Fail, check.Fail},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), lookLimit)
			defer cancel()
			shards := []shard{{1, 2}, {2, 2}, {3, 2}, {4, 2}}
			h := newHealing(shards)
			for _, s := range h.seen {
				s.Led, s.Wrote, s.Read = 0, 0, 0
			}
			h.lookForHashes(ctx, shards, func(id uint64, limit time.Duration) ([]check.ReplicaHash, error) {
				seen := []check.ReplicaHash{{Shard: id, Node: "n1", Hash: "aa"}, {Shard: id, Node: "n2", Hash: "aa"}}
				down := time.Since(h.since) < c.back
				<-time.After(min(c.hashing, limit))
				if c.hashing > limit {
					return nil, context.DeadlineExceeded
				}
				if down {
					return seen[:1], errors.New("n2 is down")
				} else if id == 4 {
					seen[1].Hash = c.hash
				}
				return seen, nil
			})
			if got := h.results(shards); got[0].Verdict != c.same || got[1].Verdict != c.live {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

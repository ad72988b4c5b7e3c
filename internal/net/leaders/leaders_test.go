package leaders

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAskWaitsForAnElectionAndLeavesTimeToAnswer(t *testing.T) {
	for _, c := range []struct {
		election, timeout, most time.Duration
		whole                   bool
	}{
		{0, time.Minute, 0, true},
		{10 * time.Millisecond, time.Minute, firstPause, true},
		{2 * time.Second, time.Minute, 2*time.Second + lastPause, true},
		{time.Hour, time.Minute, patience, false},
		{time.Hour, time.Second, time.Second / 2, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			begun := time.Now()
			whole := Ask(ctx, func() bool { return time.Since(begun) >= c.election })
			if took := time.Since(begun); whole != c.whole || took > c.most {
				t.Errorf("%+v: %v after %v", c, whole, took)
			}
		})
	}
}

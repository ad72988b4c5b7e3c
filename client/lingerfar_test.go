package keel

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRequestsGatherForLoadAndNotForDistance(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ shortest, usual, least, most time.Duration }{
		"near and idle":   {ms, ms, maxLinger, maxLinger},
		"near and loaded": {2 * ms, 30 * ms, maxLinger, maxLinger},
		"far and idle":    {20 * ms, 21 * ms, ms / 2, ms},
		"far and loaded":  {20 * ms, 60 * ms, maxLinger, maxLinger},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a answerTimes
			for i := range uint64(50) {
				took := c.usual
				if i%10 == 0 {
					took = c.shortest
				}
				a.sent(2*i + 1)
				a.sent(2*i + 2)
				a.answered(2*i + 2) // it is not the one that is timed
				<-time.After(took)
				a.answered(2*i + 1)
			}
			if got := a.patience(); got < c.least || got > c.most {
				t.Errorf("%s: %v", name, got)
			}
		})
	}
}

package main

import "testing"

func TestEverySetupGivesTheResultOfThePlainComputation(t *testing.T) {
	for _, q := range queries {
		events := generate(2000, 1)
		for i := 0; i < len(events) && !q.joins; i++ {
			events[i].time *= 600 // so that windows and sessions end
		}
		var want result
		if q.reference(events, &want); want.rows == 0 {
			t.Errorf("%s has no rows", q.name)
		}
		if _, err := (trial{q, events, 8 << 20, t.TempDir()}).compare(1); err != nil {
			t.Error(err)
		}
	}
}

package distance

import (
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func TestTheRoundTripIgnoresLoadAndFollowsANewRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		observe := func(calls int, took func(i int) time.Duration) time.Duration {
			for i := range calls {
				<-time.After(time.Second)
				m.Observe(took(i))
			}
			return m.RoundTrip()
		}
		if got := observe(30, func(i int) time.Duration { return 20*ms + time.Duration(i%4)*100*ms }); got != 20*ms {
			t.Errorf("under load: %v", got)
		}
		if got := observe(1, func(int) time.Duration { return ms }); got != ms {
			t.Errorf("at once after a shorter route: %v", got)
		}
		if got := observe(10, func(int) time.Duration { return 50 * ms }); got != 50*ms {
			t.Errorf("ten seconds after a longer route: %v", got)
		}
	})
}

func TestOnlyFarCallsOverlapAndLoadSpacesThemOut(t *testing.T) {
	for _, c := range []struct{ roundTrip, took, want time.Duration }{
		{0, 50 * ms, 0}, {ms, 50 * ms, 0}, {16 * ms, 0, 2 * ms}, {16 * ms, 17 * ms, 2 * ms},
		{16 * ms, 66 * ms, 50 * ms},
	} {
		if got := Gap(c.roundTrip, c.took); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

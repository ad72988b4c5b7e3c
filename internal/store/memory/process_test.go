package memory

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFreeMemoryIsReleasedOnlyAboveTheBudgetAndSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		used, releases := int64(900), 0
		b := &Budget{Total: 1000, ReleaseNative: func() {
			releases++
			<-time.After(100 * time.Millisecond)
		}}
		b.Track(Process, func() int64 { return used })
		for _, phase := range []struct {
			used int64
			want int
		}{{900, 0}, {1100, 2}} {
			used, releases = phase.used, 0
			for range 10 {
				b.RelieveProcess()
				<-time.After(time.Second)
			}
			if releases != phase.want {
				t.Errorf("%d releases in ten seconds at %d bytes, want %d", releases, used, phase.want)
			}
		}
	})
}

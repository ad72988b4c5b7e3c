package snapstore

import (
	"testing"
	"testing/synctest"
	"time"
)

// Each bubble starts at the same time, and its clock stands still.
func TestTheLatestSnapshotOfAnIndexWinsWhateverTheClockSays(t *testing.T) {
	dir := t.TempDir()
	for _, ahead := range []time.Duration{time.Hour, 0} {
		synctest.Test(t, func(t *testing.T) {
			<-time.After(ahead)
			s := newSnapStore(t, dir)
			for range 3 {
				id, _ := makeSnapshot(t, s, 7)
				wantAfterReap(t, s, id)
			}
		})
	}
}

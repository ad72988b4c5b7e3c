package state

import "github.com/keelstate/keelstate/internal/state/joinfmt"

// refresh restarts the TTL of the partners that r has found, as a read of them would. In event
// time they also live at least as long as r. Partners that never expire stay so.
func (j *hashedJoin) refresh(partners []*storedRecord, r joinfmt.Record) {
	if !j.refreshes {
		return
	}
	now := max(j.timeOf(r), j.d.Expiry.Timestamp(&j.d.TTL, j.stamp.ClockMs, 0))
	for _, p := range partners {
		if p.header.TimestampMs != 0 && p.header.TimestampMs < now {
			p.header.TimestampMs, p.refreshed = now, true
		}
	}
}

// storeRefreshed writes each refreshed record once, however many records have found it, and
// keeps its version.
func (j *hashedJoin) storeRefreshed() {
	for side := range j.sides {
		for _, s := range j.sides[side].all {
			if s.refreshed && !s.retracted {
				j.put(s)
			}
		}
	}
}

package keel

// rampStart is how many writes a lane sends at first after a quota has refused one.
const rampStart = 4

// ramp limits the writes that a lane has in flight after a refusal by a quota. Sending the
// whole window again would have most of it refused again, which costs the node and its
// other users. Each success allows one more, so the number doubles in a round trip. The
// limit ends when no write is held back.
type ramp struct {
	limit int // 0: none
	// holding says that open writes have not been sent in this generation.
	holding bool
}

func (r *ramp) succeeded() {
	if r.limit > 0 {
		r.limit++
	}
}

// refillLocked sends what the ramp has held back and now allows. The caller has resolved
// all that it is going to: an open write that is not in flight gets sent.
func (l *lane) refillLocked() {
	if l.ramp.holding && !l.broken && l.ended == nil && l.drained == nil && l.inFlight < l.ramp.limit {
		l.sendAllLocked()
	}
}

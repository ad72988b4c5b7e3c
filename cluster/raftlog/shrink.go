package raftlog

// shrinkSlack is the garbage that Shrink leaves, besides as much as is live.
const shrinkSlack = 1 << 20

// shrinkWish is a call of Shrink.
type shrinkWish struct {
	// through is the segment that was active. Later ones stay, so that the work ends.
	through uint32
	room    int64
}

// Shrink gives the space of deleted entries back soon, without waiting for Options.GarbageBytes or for the
// newest segment to fill. It writes at most room bytes before it frees any.
func (l *Log) Shrink(room int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if n := len(l.mu.segments); n > 0 {
		l.shrinking.Store(&shrinkWish{l.mu.segments[n-1].id, room})
		l.kickCompactor()
	}
}

// shrink moves the live entries out of the oldest segment, and reports whether it has.
func (l *Log) shrink(wish *shrinkWish, oldest *segment, active bool) bool {
	st, live := l.Space(), oldest.live.Load()
	if oldest.id > wish.through || st.FileBytes <= 2*st.LiveBytes+shrinkSlack || live > wish.room ||
		oldest.damaged.Load() {
		return false
	}
	if active {
		l.rollEarly.Store(true) // with the next batch, which is the first move if anything is live
	}
	return live > 0 && l.moveForward(oldest)
}

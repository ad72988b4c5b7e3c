package proposer

import (
	"cmp"
	"sync"
	"time"
)

// With many shards each has few requests at a time, so its own pace gathers little. Waves
// makes their entries depart together. They then share wake-ups, messages and fsyncs, and
// each entry carries what has arrived during the last wave.
const (
	// minWave is from how many entries a wave holds later ones back. A node that leads
	// fewer busy shards gains nothing by waiting.
	minWave = 5
	// maxWaveTime is the longest that a wave holds anything back.
	maxWaveTime = 20 * time.Millisecond
)

// Waves paces the proposers of one node. The zero value is ready for use.
type Waves struct {
	mu      sync.Mutex
	current *wave
}

type wave struct {
	ends            time.Time
	entries, landed int
	over            chan struct{}
}

// ended does not wait for the last quarter, so that slow shards do not slow the others.
func (w *wave) ended() bool { return 4*w.landed >= 3*w.entries }

func (w *wave) timeLeft() time.Duration { return time.Until(w.ends) }

// ahead returns the wave that a new entry has to wait for, or nil.
func (ws *Waves) ahead() *wave {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.current; w != nil && w.entries >= minWave && w.timeLeft() > 0 {
		return w
	}
	return nil
}

func (w *wave) wait() {
	timer := time.NewTimer(w.timeLeft())
	defer timer.Stop()
	select {
	case <-w.over:
	case <-timer.C:
	}
}

// join adds an entry to the current wave or begins one. The caller passes the result to land.
// A wave to far followers holds others back only for the gap of its first entry.
func (ws *Waves) join(gap time.Duration) *wave {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.current == nil || ws.current.timeLeft() <= 0 {
		ws.current = &wave{ends: time.Now().Add(min(cmp.Or(gap, maxWaveTime), maxWaveTime)), over: make(chan struct{})}
	}
	ws.current.entries++
	return ws.current
}

func (ws *Waves) land(w *wave) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.landed++; w == ws.current && w.ended() {
		ws.current = nil
		close(w.over)
	}
}

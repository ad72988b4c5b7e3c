package main

import (
	"io"
	"sync"
	"time"
)

const (
	// logPatience is how long a log line may hold up the node.
	logPatience = 250 * time.Millisecond
	// logBacklog bounds the bytes that wait for a slow log reader.
	logBacklog = 1 << 20
)

// logWriter keeps a log reader that has stopped reading from stopping the node.
// Write normally returns when its line is written, so an exit loses none. Behind
// a write that is stuck, lines queue up to logBacklog and are then dropped.
type logWriter struct {
	to io.Writer

	mu       sync.Mutex
	backlog  []byte
	flushing bool
}

func (w *logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	if len(w.backlog) < logBacklog {
		w.backlog = append(w.backlog, p...)
	}
	stuck := w.flushing
	w.flushing = true
	w.mu.Unlock()
	if stuck {
		return len(p), nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := w.next(); lines != nil; lines = w.next() {
			_, _ = w.to.Write(lines) // there is nowhere to report it
		}
	}()
	select {
	case <-done:
	case <-time.After(logPatience):
	}
	return len(p), nil
}

func (w *logWriter) next() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.backlog
	w.backlog, w.flushing = nil, lines != nil
	return lines
}

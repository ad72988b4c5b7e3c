package cluster

import "sync"

// notifier wakes everybody who waits for a change; changes in quick succession
// may be one wake.
type notifier struct {
	mu sync.Mutex
	ch chan struct{}
}

func (c *notifier) init() { c.ch = make(chan struct{}) }

func (c *notifier) broadcast() {
	c.mu.Lock()
	close(c.ch)
	c.ch = make(chan struct{})
	c.mu.Unlock()
}

// wait returns a channel that is closed at the next change.
func (c *notifier) wait() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ch
}

package cluster

import (
	"sync/atomic"
	"testing"
	"time"
)

// Whoever asked before a change is woken by it, and one broadcast wakes all.
func TestNotifierWakesWhoAskedBefore(t *testing.T) {
	var n notifier
	n.init()
	var before []<-chan struct{}
	for range 3 {
		before = append(before, n.wait())
	}
	for _, ch := range before {
		select {
		case <-ch:
			t.Fatal("woken without a change")
		default:
		}
	}
	n.broadcast()
	for _, ch := range before {
		<-ch
	}
	select {
	case <-n.wait():
		t.Fatal("a change wakes who asks after it")
	default:
	}
	// No change is missed by the pattern "ask, look, wait".
	var seen, state atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			ch := n.wait()
			seen.Store(state.Load())
			if seen.Load() == 1000 {
				return
			}
			<-ch
		}
	}()
	for range 1000 {
		state.Add(1)
		n.broadcast()
	}
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		t.Fatalf("stuck at %d of 1000", seen.Load())
	}
}

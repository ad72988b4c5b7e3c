// Package leaders repeats a question to all shards' leaders while one of them changes. A shard has no leader for a
// moment whenever the cluster balances them, which is no failure.
package leaders

import (
	"context"
	"time"
)

const (
	// patience is enough for an election.
	patience   = 3 * time.Second
	firstPause = 20 * time.Millisecond
	lastPause  = 400 * time.Millisecond
)

// Ask calls ask until it reports that every shard has answered, and returns its last report. It gives up a few
// seconds after the first one, or when half of the time until the context's deadline has gone by.
func Ask(ctx context.Context, ask func() (whole bool)) bool {
	if ask() {
		return true
	}
	wait := patience
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(pause):
		}
		if ask() {
			return true
		}
	}
}

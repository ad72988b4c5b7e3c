package server

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// backgroundWait is how long a background read waits for its turn. It is well below the time after
// which clients take a node for silent.
const backgroundWait = time.Second

// backgroundTurns keeps the long scans of restoring jobs to about half of the node's processors.
type backgroundTurns chan struct{}

func newBackgroundTurns() backgroundTurns {
	return make(backgroundTurns, max(2, runtime.GOMAXPROCS(0)/2))
}

func isBackground(r *keelstatepb.ReadRequest) bool {
	return slices.ContainsFunc(r.GetQueries(), func(q *keelstatepb.Query) bool { return q.GetBranch().GetBackground() })
}

func (t backgroundTurns) take(ctx context.Context) error {
	patience := time.NewTimer(backgroundWait)
	defer patience.Stop()
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-patience.C:
		return &base.Error{Cause: base.ErrOverloaded, Ordinal: -1, RetryAfter: backgroundWait / 2,
			Hint: "the node is busy with other background reads; try again"}
	}
}

func (t backgroundTurns) end() { <-t }

package keel

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

// outageAfter is how long a failing read of changes may be overdue before the reader says so, and
// how often it says so again.
const outageAfter = time.Second

// FeedOutage names key groups whose changes cannot be read at present. The reader keeps trying.
type FeedOutage struct {
	KeyGroups KeyGroups
	// Err is the failure that best explains it, and has the shard.
	Err *Error
}

// outages is what the goroutines of a feedReader tell its consumer while they have no page.
type outages struct {
	// news has one slot, and asks the consumer for a page.
	news chan struct{}

	mu      sync.Mutex
	current map[keygroup.Group]FeedOutage // by the first key group
	// setBack counts the key groups that an outage has met after they were read to their end.
	setBack int
}

func (o *outages) report(outage FeedOutage, setBack bool) {
	o.mu.Lock()
	if o.current == nil {
		o.current = map[keygroup.Group]FeedOutage{}
	}
	if o.current[outage.KeyGroups.Lo] = outage; setBack {
		o.setBack += outage.KeyGroups.Len()
	}
	o.mu.Unlock()
	select {
	case o.news <- struct{}{}:
	default:
	}
}

func (o *outages) end(groups KeyGroups) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.current, groups.Lo)
}

func (o *outages) list() (current []FeedOutage, setBack int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	byGroup := func(a, b FeedOutage) int { return cmp.Compare(a.KeyGroups.Lo, b.KeyGroups.Lo) }
	return slices.SortedFunc(maps.Values(o.current), byGroup), o.setBack
}

// retryKey is for a func(*Error) that a read calls with the cause whenever it tries again.
type retryKey struct{}

func noteRetry(ctx context.Context, why *Error) {
	if note, ok := ctx.Value(retryKey{}).(func(*Error)); ok {
		note(why)
	}
}

// poll is ask that reports an outage. ended says that the key groups were read to their end
// before. If so they wait at the shard, and after an outage they no longer count as ended.
func (r *feedReader) poll(ctx context.Context, start keelstatepb.FeedStart, runs feed.Runs,
	ended bool) (a groupAnswer, stillEnded bool, err error) {
	var wait time.Duration
	if ended {
		wait = r.pollWait()
	}
	groups, due := groupsOf(runs), time.Now().Add(wait+outageAfter)
	ctx = context.WithValue(ctx, retryKey{}, func(why *Error) {
		if now := time.Now(); now.After(due) {
			r.outages.report(FeedOutage{groups, why.clone()}, ended)
			ended, due = false, now.Add(outageAfter)
		}
	})
	if a, err = r.ask(ctx, start, runs, wait, changesPerPage); err == nil {
		r.outages.end(groups)
	}
	return a, ended, err
}

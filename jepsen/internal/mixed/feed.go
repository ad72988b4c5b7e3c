package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// feedCopy is a reader's copy of the job's lists.
type feedCopy struct {
	cursor string
	groups map[uint32]*groupCopy
	pages  int
	// rollbacksDone is of the time before its first page, and rollbacksBegun of the time after.
	rollbacksDone, rollbacksBegun int64
}

type groupCopy struct {
	keys map[string]*ledger
	// sequence and page are those of the last change.
	sequence uint64
	page     int
}

func (f *feedCopy) take(page keel.FeedPage[keel.NoUserKey, string]) error {
	if f.groups == nil {
		f.groups = map[uint32]*groupCopy{}
	}
	f.pages++
	for _, c := range page.Changes {
		if c.Op == keel.ChangeReset {
			delete(f.groups, c.Group)
			continue
		}
		g := f.groups[c.Group]
		if g == nil {
			g = &groupCopy{keys: map[string]*ledger{}}
			f.groups[c.Group] = g
		}
		key, _ := c.Key.(string)
		switch content := c.Time.IsZero(); {
		case c.Op != keel.ChangeAppend:
			return fmt.Errorf("nobody made the change %+v", c)
		case c.Sequence < g.sequence, c.Sequence == g.sequence && g.page != f.pages && !content:
			return fmt.Errorf("key group %d has sequence %d in page %d after %d in page %d",
				c.Group, c.Sequence, f.pages, g.sequence, g.page)
		case g.keys[key] == nil:
			g.keys[key] = newLedger(key)
		}
		g.sequence, g.page = c.Sequence, f.pages
		if err := g.keys[key].add(c.Value, c.Time); err != nil {
			return err
		}
	}
	f.cursor = page.Cursor()
	return nil
}

// equals compares the copy with the stored lists.
func (f *feedCopy) equals(stored map[string]*ledger) error {
	copied := map[string][]string{}
	for _, g := range f.groups {
		for key, l := range g.keys {
			copied[key] = append(copied[key], l.entries...)
		}
	}
	for key, l := range stored { // it has every key that a ledger accepts
		if !slices.Equal(copied[key], l.entries) {
			return fmt.Errorf("its copy of %s has %d entries and differs from the list, which has %d",
				key, len(copied[key]), len(l.entries))
		}
	}
	return nil
}

// feedReader keeps a copy, which it begins anew at start whenever it has no cursor.
type feedReader struct {
	*stream
	*streamClient
	name    string
	start   keel.FeedStart
	copy    feedCopy
	changes atomic.Int64
}

// read connects once, and leaves after the page for which enough is true.
func (r *feedReader) read(ctx context.Context, enough func(caughtUp bool) bool) error {
	if r.copy.cursor == "" {
		r.copy = feedCopy{rollbacksDone: r.rollbacksDone.Load()}
	}
	for page, err := range r.list.Watch(ctx, keel.WatchOptions{Cursor: r.copy.cursor, Start: r.start}) {
		if err != nil {
			return err
		}
		if r.copy.pages == 0 {
			r.copy.rollbacksBegun = r.rollbacksBegun.Load()
		}
		if err := r.copy.take(page); err != nil {
			return err
		}
		if r.changes.Add(int64(len(page.Changes))); enough(page.CaughtUp) {
			break
		}
	}
	return nil
}

func (r *feedReader) catchUp() error {
	if err := r.read(r.ctx, func(caughtUp bool) bool { return caughtUp }); err != nil {
		return fmt.Errorf("%s: %w", r.name, err)
	}
	return nil
}

// run disconnects and resumes, each time at another read level.
func (r *feedReader) run(rnd *rand.Rand) error {
	for r.working.Err() == nil {
		settled := r.rollbacksDone.Load()
		// Building the copy again takes longer as the lists grow, so it gets rarer.
		if r.start == keel.FromContent && rnd.Uint64N(8+r.head()/100) == 0 {
			r.copy.cursor = ""
		}
		ctx, stale := r.ctx, false
		switch rnd.IntN(4) {
		case 0:
			ctx = keel.ReadFromAnyReplica(ctx)
		case 1:
			ctx, stale = keel.ReadAtMostStale(ctx, time.Second), true
		case 2:
			token, err := r.probe.Set(ctx, r.name, 0)
			if err != nil && !r.rolledBackSince(settled) {
				return err
			} else if err == nil {
				ctx = keel.ReadAtLeast(ctx, token)
			}
		}
		undone, pages := r.copy.cursor != "" && r.copy.rollbacksBegun < settled, 1+rnd.IntN(12)
		err := r.read(ctx, func(bool) bool { pages--; return pages == 0 || r.working.Err() != nil })
		switch {
		case err == nil && undone && !stale:
			return errors.New("a cursor from before a rollback is accepted")
		case errors.Is(err, keel.ErrCursorExpired) && r.rolledBackSince(r.copy.rollbacksDone):
			r.copy.cursor = ""
		case errors.Is(err, keel.ErrPrecondition) && r.rolledBackSince(settled): // the token of ReadAtLeast is undone
		case err != nil:
			return err
		}
		pause(r.working, time.Duration(rnd.IntN(400))*time.Millisecond)
	}
	return nil
}

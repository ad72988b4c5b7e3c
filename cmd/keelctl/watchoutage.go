package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// noteOutages warns of the outages that begin with a page. It reports whether any began or ended.
func (w *watcher) noteOutages(outages []keel.FeedOutage) (changed bool) {
	before := w.unread
	w.unread, w.outages = nil, nil
	for _, o := range outages {
		text := fmt.Sprintf("key groups %d:%d cannot be read: %v", o.KeyGroups.Lo, o.KeyGroups.Hi, o.Err)
		if !slices.Contains(before, o.KeyGroups) {
			w.app.prose("warning: %s; watch keeps trying, see keelctl cluster status", text)
		}
		w.unread, w.outages = append(w.unread, o.KeyGroups), append(w.outages, text)
	}
	if len(before) > 0 && len(outages) == 0 {
		w.app.prose("note: all key groups can be read again")
	}
	return !slices.Equal(before, w.unread)
}

// explainSlowStart warns of each shard that holds up the first page. A reader has no cursor until every
// shard has answered, so no page can name that outage. Call started at the first page.
func (w *watcher) explainSlowStart(ctx context.Context) (started func()) {
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		for named := map[uint64]bool{}; ; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(w.app.asideFor()):
			}
			e, failed := errors.AsType[*keel.Error](w.probe(ctx))
			if failed && errors.Is(e, keel.ErrDeadline) && ctx.Err() == nil && !named[e.Shard] {
				w.app.prose("warning: the feed cannot start: %v; watch keeps trying, see keelctl cluster status", e)
				named[e.Shard] = true
			}
		}
	})
	return func() {
		cancel()
		probing.Wait()
	}
}

// probe asks every shard once for the end of the feed.
func (w *watcher) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.app.asideFor())
	defer cancel()
	for _, err := range w.client.Raw(w.decl).Watch(ctx, keel.WatchOptions{KeyGroups: w.groups}) {
		return err
	}
	return nil
}

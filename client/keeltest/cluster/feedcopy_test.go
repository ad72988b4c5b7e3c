package cluster_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

type rawChange = keel.Change[[]byte, []byte]

// feedCopy follows docs/change-feed.md to keep a copy of a state with int64 values and string user keys.
type feedCopy struct {
	cells  map[string][]rawChange // the changes that have brought what a key and namespace hold
	cursor string
}

func cellName(key any, namespace keel.Namespace) string {
	name, set := namespace.Bytes()
	return fmt.Sprintf("%v/%t/%s", key, set, name)
}

func expiredAt(c rawChange, now time.Time) bool {
	return !c.Expires.IsZero() && !now.IsZero() && !c.Expires.After(now)
}

func (f *feedCopy) apply(c rawChange) {
	name := cellName(c.Key, c.Namespace)
	held := f.cells[name]
	switch c.Op {
	case keel.ChangeReset:
		maps.DeleteFunc(f.cells, func(_ string, cell []rawChange) bool {
			return len(cell) > 0 && cell[0].Group == c.Group
		})
		return
	case keel.ChangeClear:
		held = nil
	case keel.ChangeSet:
		held = []rawChange{c}
	case keel.ChangeAppend:
		held = append(held, c)
	case keel.ChangePut, keel.ChangeRemove:
		held = slices.DeleteFunc(held, func(e rawChange) bool { return string(e.UserKey) == string(c.UserKey) })
		if c.Op == keel.ChangePut {
			held = append(held, c)
			slices.SortFunc(held, func(a, b rawChange) int { return slices.Compare(a.UserKey, b.UserKey) })
		}
	case keel.ChangeRemoveRange:
		held = slices.DeleteFunc(held, func(e rawChange) bool { return c.Removes(e.UserKey) })
	case keel.ChangeDropFirst, keel.ChangeKeepLast:
		held = slices.DeleteFunc(held, func(e rawChange) bool { return expiredAt(e, c.Expires) })
		if n := min(c.Count, len(held)); c.Op == keel.ChangeDropFirst {
			held = held[n:]
		} else {
			held = held[len(held)-n:]
		}
	}
	f.cells[name] = held
}

// follow reads until it has caught up, or for so many pages if that is not 0.
func (f *feedCopy) follow(ctx context.Context, state *keel.RawState, pages int) error {
	if f.cursor == "" {
		f.cells = map[string][]rawChange{}
	}
	for page, err := range state.Watch(ctx, keel.WatchOptions{Cursor: f.cursor, Start: keel.FromContent}) {
		if err != nil {
			return err
		}
		for _, c := range page.Changes {
			f.apply(c)
		}
		f.cursor = page.Cursor()
		if pages--; page.CaughtUp || pages == 0 {
			break
		}
	}
	return nil
}

type scanner interface {
	Declaration() keel.Declaration
	Scan(context.Context, keel.ScanOptions) iter.Seq2[keel.ScanItem, error]
	Watermark(context.Context) (time.Time, error)
}

// compare wants the copy, without what has expired by now, to equal a scan of the state.
func (f *feedCopy) compare(ctx context.Context, t *testing.T, state scanner, now time.Time) {
	t.Helper()
	copied, stored := map[string]string{}, map[string]string{}
	for name, cell := range f.cells {
		for _, c := range cell {
			if !expiredAt(c, now) {
				copied[name] += fmt.Sprintf("[%s %x %t]", c.UserKey, c.Value, c.Null)
			}
		}
	}
	for item, err := range state.Scan(ctx, keel.ScanOptions{}) {
		stopOn(t, err)
		var value []byte
		if !item.Null {
			value, err = keel.Int64.Encode(item.Value.(int64))
			stopOn(t, err)
		}
		userKey, _ := item.UserKey.(string)
		stored[cellName(item.Key, item.Namespace)] += fmt.Sprintf("[%s %x %t]", userKey, value, item.Null)
	}
	if !maps.Equal(copied, stored) {
		t.Fatalf("%s at %v: the copy has\n%v, and the state\n%v", state.Declaration().Name, now, copied, stored)
	}
}

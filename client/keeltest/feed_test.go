package keeltest_test

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

// drain reads a feed until it has caught up.
func drain[K, V any](pages iter.Seq2[keel.FeedPage[K, V], error]) (changes []keel.Change[K, V], cursor string, err error) {
	for page, err := range pages {
		if changes = append(changes, page.Changes...); err != nil || page.CaughtUp {
			return changes, page.Cursor(), err
		}
	}
	return nil, "", errors.New("the feed has ended")
}

func feedError[K, V any](pages iter.Seq2[keel.FeedPage[K, V], error]) error {
	_, _, err := drain(pages)
	return err
}

// wantChanges returns the cursor after them. Expiry times are shown as the time after since.
func wantChanges[K, V any](t *testing.T, pages iter.Seq2[keel.FeedPage[K, V], error], since time.Time, want string) string {
	t.Helper()
	changes, cursor, err := drain(pages)
	noError(t, err)
	var lines []string
	for _, c := range changes {
		line := fmt.Sprint(c.Op, " ", c.Key)
		if name, set := c.Namespace.Bytes(); set {
			line += fmt.Sprintf("/%s", name)
		}
		if c.Op == keel.ChangePut || c.Op == keel.ChangeRemove {
			line += fmt.Sprint(" ", c.UserKey)
		}
		switch {
		case c.Null:
			line += " null"
		case c.Op == keel.ChangeSet || c.Op == keel.ChangePut || c.Op == keel.ChangeAppend:
			line += fmt.Sprint(" ", c.Value)
		case c.Count > 0:
			line += fmt.Sprint(" ", c.Count)
		}
		if !c.Expires.IsZero() {
			line += fmt.Sprint(" until ", c.Expires.Sub(since))
		}
		lines = append(lines, line)
	}
	if got := strings.Join(lines, ", "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	return cursor
}

var oldest = keel.WatchOptions{Start: keel.FromOldest}

func TestAFeedShowsEveryOperation(t *testing.T) {
	type price struct{ Cents int }
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	ctx, k, never := t.Context(), c.space.WithFeed(keel.Feed{}), time.Time{}
	value := ok(keel.DeclareValue(ctx, k, "value", keel.Struct[price]()))(t)
	list := ok(keel.DeclareList(ctx, k, "list", keel.String))(t)
	entries := ok(keel.DeclareMap(ctx, k, "map", keel.Int64, keel.String))(t)
	mean := ok(keel.DeclareAggregating(ctx, k, "mean", "mean", keel.Int64, keel.Float64))(t)
	text := ok(keel.DeclareReducingFunc(ctx, k, "text", keel.String, func(a, b string) string { return a + b }))(t)
	ok(c.count.Add(ctx, 1, math.MaxInt64))(t) // before it has a feed
	ok(keel.DeclareReducing(ctx, k, "count", "sum", keel.Int64))(t)
	w := keel.NamespaceOf([]byte("w"))
	ok(c.client.Batch().Add(
		value.SetOp(1, price{5}), value.In("").ClearOp(1),
		list.AddAllOp(1, "a", "b"), list.In("w").UpdateOp(1, "c"), list.MergeNamespacesOp(1, w), list.MergeNamespacesOp(1, w), list.DropFirstOp(1, 1), list.KeepLastOp(1, 1),
		entries.PutOp(1, -4, "x"), entries.PutNullOp(1, 2), entries.RemoveOp(1, 3), entries.Range(1).After(-4).Through(2).RemoveOp(),
		mean.AddOp(1, 1), mean.AddAllOp(1), mean.In("w").AddOp(1, 2), mean.MergeNamespacesOp(1, w),
		c.count.AddOp(1, 1), c.count.AddOp(1, -2)).Commit(ctx))(t)
	noError(t, errOf(text.Add(ctx, 1, "a")), errOf(text.Add(ctx, 1, "b")))
	refused(t, errOf(c.client.Batch().Add(value.SetOp(1, price{6}), list.MergeNamespacesOp(1, keel.VoidNamespace)).Commit(ctx)), keel.ErrInvalid)

	wantChanges(t, value.Watch(ctx, oldest), never, "set 1 {5}, clear 1/")
	wantChanges(t, list.Watch(ctx, oldest), never, "append 1 a, append 1 b, clear 1/w, append 1/w c, clear 1/w, append 1 c, drop-first 1 1, keep-last 1 1")
	wantChanges(t, entries.Watch(ctx, oldest), never, "put 1 -4 x, put 1 2 null, remove 1 3, remove-range 1")
	wantChanges(t, mean.Watch(ctx, oldest), never, "set 1 1, set 1/w 2, clear 1/w, set 1 1.5")
	wantChanges(t, c.count.Watch(ctx, oldest), never, "set 1 null, set 1 9223372036854775806")
	wantChanges(t, text.Watch(ctx, oldest), never, "set 1 a, set 1 ab")
	changes, _, _ := drain(entries.Watch(ctx, oldest))
	if r := changes[3]; r.Removes(-4) || !r.Removes(-3) || !r.Removes(2) || r.Removes(3) || r.Sequence != changes[0].Sequence || r.Time.IsZero() {
		t.Errorf("%+v", r)
	}
	if states := ok(c.client.States(ctx, "clicks"))(t); len(states) != 7 || states[1].Feed.MaxAge != 24*time.Hour || states[1].Feed.MaxBytes != 1<<30 {
		t.Errorf("the states are %+v", states)
	}
}

func TestAReaderStartsNowOrWithTheContentAndResumes(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{Shards: 3})
	c, ctx, start := newCounting(t, s), t.Context(), s.Now()
	list := ok(keel.DeclareList(ctx, c.space.WithFeed(keel.Feed{}).WithTTL(keel.TTL{Duration: time.Hour}), "list", keel.String))(t)
	ok(list.Add(ctx, 1, "expired"))(t)
	s.Advance(40 * time.Minute)
	ok(list.Add(ctx, 1, "a"))(t)
	s.Advance(40 * time.Minute)
	now := wantChanges(t, list.Watch(ctx, keel.WatchOptions{}), start, "")
	content := wantChanges(t, list.Watch(ctx, keel.WatchOptions{Start: keel.FromContent}), start, "append 1 a until 1h40m0s")
	ok(c.client.Batch().Add(list.AddOp(1, "b"), list.DropFirstOp(1, 1)).Commit(ctx))(t)
	for _, cursor := range []string{now, " " + content + "\r\n"} {
		cursor = wantChanges(t, list.Watch(ctx, keel.WatchOptions{Cursor: cursor}), start, "append 1 b until 2h20m0s, drop-first 1 1 until 1h20m0s")
		wantChanges(t, list.Watch(ctx, keel.WatchOptions{Cursor: cursor, Start: keel.FromOldest}), start, "")
	}
	// Readers divide a cursor among them.
	changes := 0
	for worker := range 2 {
		got, _, err := drain(list.Watch(ctx, keel.WatchOptions{Cursor: now, KeyGroups: ok(c.client.Share(ctx, worker, 2))(t)}))
		noError(t, err)
		changes += len(got)
	}
	if changes != 2 {
		t.Errorf("two readers have %d changes", changes)
	}

	timed := ok(keel.DeclareValue(ctx, c.space.WithFeed(keel.Feed{}).WithTTL(keel.TTL{Duration: time.Minute, EventTime: true}), "timed", keel.Bool))(t)
	ok(timed.Set(keel.WithEventTime(ctx, second(5)), 1, true))(t)
	wantChanges(t, timed.Watch(ctx, oldest), second(0), "set 1 true until 1m5s")
	wantChanges(t, timed.Watch(ctx, keel.WatchOptions{Start: keel.FromContent}), second(0), "set 1 true until 1m5s")
}

func TestAWaitingReaderGetsChangesAndProgress(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	ctx, k := t.Context(), s.Client(keel.WithAttemptTimeout(400*time.Millisecond)).Keyspace("shop", keel.String.Type())
	value, other := ok(keel.DeclareValue(ctx, k.WithFeed(keel.Feed{}), "value", keel.Int64))(t), ok(keel.DeclareValue(ctx, k, "other", keel.Int64))(t)
	var cursors []string
	for page, err := range value.Watch(ctx, keel.WatchOptions{}) {
		noError(t, err)
		switch cursors = slices.Compact(append(cursors, page.Cursor())); {
		case len(page.Changes) > 0:
			if page.Changes[0].Value != 7 || len(cursors) < 3 {
				t.Errorf("%+v after %d cursors", page, len(cursors))
			}
			return
		case len(cursors) == 1:
			ok(other.Set(ctx, "a", 1))(t)
		default:
			ok(value.Set(ctx, "a", 7))(t)
		}
	}
}

func TestContentThatWasCutShortStartsItsKeyGroupOver(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx := t.Context()
	list := ok(keel.DeclareList(ctx, c.space.WithFeed(keel.Feed{}), "list", keel.Bytes))(t)
	want := map[any]int{}
	for key := range int64(3) {
		for range 7 { // more than a page holds back
			ok(list.AddAll(ctx, key, slices.Repeat([][]byte{make([]byte, 10<<10)}, 100)...))(t)
		}
		want[key] = 701
	}
	got, groups, o := map[any]int{}, map[any]uint32{}, keel.WatchOptions{Start: keel.FromContent}
	resets := 0
	take := func(changes []keel.Change[keel.NoUserKey, []byte]) {
		for _, change := range changes {
			if change.Op != keel.ChangeReset {
				got[change.Key], groups[change.Key] = got[change.Key]+1, change.Group
				continue
			}
			resets++
			for key, g := range groups {
				if g == change.Group {
					delete(got, key)
				}
			}
		}
	}
	for page, err := range list.Watch(ctx, o) {
		if take(ok(page, err)(t).Changes); len(got) == 0 {
			continue // the key groups before the first list
		}
		if o.Cursor = page.Cursor(); !page.Partial {
			t.Error("a page that ends within a key group does not say so")
		}
		break
	}
	for key := range want {
		ok(list.Add(ctx, key, []byte{1}))(t)
	}
	changes, _, err := drain(list.Watch(ctx, o))
	if take(changes); err != nil || resets != 1 || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v after %d resets: %v", got, resets, err)
	}
}

func TestRetentionEndsOnlyTheCursorsBehindIt(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	c, ctx := newCounting(t, s), t.Context()
	value := ok(keel.DeclareValue(ctx, c.space.WithFeed(keel.Feed{MaxAge: time.Hour, MaxBytes: 1 << 20}), "value", keel.Bytes))(t)
	cursorNow := func() string { return wantChanges(t, value.Watch(ctx, keel.WatchOptions{}), s.Now(), "") }
	awaitExpiry := func(cursor string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			if err := feedError(value.Watch(ctx, keel.WatchOptions{Cursor: cursor})); err != nil || time.Now().After(deadline) {
				refused(t, err, keel.ErrCursorExpired, "retention", "current content")
				return
			}
		}
	}
	first := cursorNow()
	ok(value.Set(ctx, 1, []byte("quiet")))(t)
	for range 30 {
		ok(value.Set(ctx, 2, make([]byte, 50<<10)))(t)
	}
	awaitExpiry(first)
	var changes []keel.Change[keel.NoUserKey, []byte]
	for deadline := time.Now().Add(time.Minute); len(changes) == 0 || len(changes) > 21; time.Sleep(10 * time.Millisecond) {
		var err error
		if changes, _, err = drain(value.Watch(ctx, oldest)); err != nil && !errors.Is(err, keel.ErrCursorExpired) || time.Now().After(deadline) {
			t.Fatalf("%d changes are left: %v", len(changes), err)
		}
	}
	if len(changes) < 15 || !slices.ContainsFunc(changes, func(c keel.Change[keel.NoUserKey, []byte]) bool { return c.Key == int64(1) }) {
		t.Errorf("%d changes are left, or not that of the quiet key", len(changes))
	}

	behind := cursorNow()
	ok(value.Set(ctx, 1, nil))(t)
	current := cursorNow()
	s.Advance(40 * time.Minute)
	ok(value.Clear(ctx, 1))(t)
	s.Advance(40 * time.Minute)
	awaitExpiry(behind)
	wantChanges(t, value.Watch(ctx, keel.WatchOptions{Cursor: current}), s.Now(), "clear 1")
	wantChanges(t, value.Watch(ctx, oldest), s.Now(), "clear 1")
}

func TestBadCursorsAndSettingsAreRefused(t *testing.T) {
	c, elsewhere := newCounting(t, keeltest.New(t, keeltest.Options{})), newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx, watched := t.Context(), c.space.WithFeed(keel.Feed{})
	from := func(cursor string) error { return feedError(c.count.Watch(ctx, keel.WatchOptions{Cursor: cursor})) }
	start := func(c *counting) string {
		return wantChanges(t, ok(keel.DeclareReducing(ctx, c.space.WithFeed(keel.Feed{}), "count", "sum", keel.Int64))(t).Watch(ctx, keel.WatchOptions{}), time.Time{}, "")
	}
	refused(t, from(""), keel.ErrPrecondition, "no change feed", "--feed")
	cursor := start(c)
	refused(t, from(start(elsewhere)), keel.ErrInvalid, "cursor", "another cluster")
	for _, bad := range []string{"0", cursor[:len(cursor)-1], cursor + "A", strings.ToUpper(cursor)} {
		refused(t, from(bad), keel.ErrInvalid, "cursor", "damaged")
	}
	refused(t, from("kf2_"+cursor[4:]), keel.ErrUnsupported, "upgrade")
	other := ok(keel.DeclareValue(ctx, watched, "other", keel.Bool))(t)
	refused(t, feedError(other.Watch(ctx, keel.WatchOptions{Cursor: cursor})), keel.ErrCursorExpired, "another state")
	_, half, _ := drain(c.count.Watch(ctx, keel.WatchOptions{KeyGroups: keel.KeyGroups{Hi: 64}}))
	refused(t, feedError(c.count.Watch(ctx, keel.WatchOptions{Cursor: half, KeyGroups: keel.KeyGroups{Hi: 65}})), keel.ErrInvalid, "key_groups")

	hour := keel.TTL{Duration: time.Hour}
	refused(t, errOf(keel.DeclareValue(ctx, c.space.WithTTL(hour), "other", keel.Bool)), keel.ErrConflict, "--no-feed")
	refused(t, errOf(keel.DeclareValue(ctx, watched.WithTTL(keel.TTL{Duration: time.Hour, RefreshOnRead: true}), "new", keel.Bool)), keel.ErrConflict, "refresh")
	refused(t, errOf(keel.DeclareValue(ctx, c.space.WithFeed(keel.Feed{MaxAge: -time.Hour}), "new", keel.Bool)), keel.ErrInvalid, "max_age")
	refused(t, errOf(keel.DeclareValue(ctx, c.space.WithFeed(keel.Feed{MaxBytes: 5}), "new", keel.Bool)), keel.ErrInvalid, "1 MiB")
	refused(t, errOf(keel.DeclareBranched(ctx, watched, "new")), keel.ErrInvalid, "no change feed")
	refused(t, errOf(c.client.FindState(ctx, "clicks", "new")), keel.ErrUndeclared)
	join := ok(keel.DeclareJoin(ctx, watched, "join", keel.InnerJoin, keel.Bool, keel.Bool))(t)
	refused(t, errOf(c.client.Batch().Add(ok(join.Prepare(ctx, join.Left(1, true)))(t).Op()).Commit(ctx)), keel.ErrUnsupported, "switch it off")
	text, b := ok(keel.DeclareReducing(ctx, watched, "text", "concat", keel.Bytes))(t), c.client.Batch()
	for range 20 {
		b.Add(text.AddOp(1, make([]byte, 100<<10)))
	}
	refused(t, errOf(b.Commit(ctx)), keel.ErrTooLarge, "12 MiB")
	wantChanges(t, text.Watch(ctx, oldest), time.Time{}, "")

	// A new retention keeps cursors. Switching the feed off ends them, also that of a running reader.
	d := c.count.Declaration()
	d.ID, d.Feed = 0, &keel.Feed{MaxAge: time.Minute}
	got, _, err := c.client.Declare(ctx, d)
	if noError(t, err, from(cursor)); got.Feed.MaxAge != time.Minute {
		t.Errorf("%+v", got.Feed)
	}
	for _, given := range []keel.Feed{{MaxBytes: 5 << 30}, {}} { // as a job does at each start
		d.Feed = &given
		got, _, err = c.client.Declare(ctx, d)
		if noError(t, err); got.Feed.MaxAge != time.Minute || got.Feed.MaxBytes != 5<<30 {
			t.Errorf("after declaring %+v: %+v", given, got.Feed)
		}
	}
	d.Feed, d.RemoveFeed = nil, true
	for _, err = range c.count.Watch(ctx, keel.WatchOptions{}) {
		_, _, off := c.client.Declare(ctx, d)
		noError(t, off)
	}
	refused(t, err, keel.ErrCursorExpired, "switched off")
	start(c)
	refused(t, from(cursor), keel.ErrCursorExpired, "switched off")
}

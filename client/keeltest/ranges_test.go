package keeltest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func wantKeys[K, V any](t *testing.T, r keel.MapRange[K, V], want string) {
	t.Helper()
	var keys []K
	for _, e := range ok(r.Get(t.Context()))(t) {
		keys = append(keys, e.Key)
	}
	if got := fmt.Sprint(keys); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRangesFollowTheOrderOfTheUserKeysType(t *testing.T) {
	ctx, k := t.Context(), keeltest.New(t, keeltest.Options{}).Client().Keyspace("shop", keel.String.Type())
	numbers := ok(keel.DeclareMap(ctx, k, "numbers", keel.Int64, keel.Bool))(t)
	for _, n := range []int64{-1 << 63, -256, -1, 0, 255, 1<<63 - 1} {
		ok(numbers.Put(ctx, "a", n, true))(t)
	}
	r := numbers.Range("a")
	wantKeys(t, r.From(-256).Before(255), "[-256 -1 0]")
	wantKeys(t, r.After(-256).Through(255).Reverse(), "[255 0 -1]")
	wantKeys(t, r.Reverse().Limit(2), "[9223372036854775807 255]")
	wantKeys(t, r.After(0).Before(0), "[]")
	wantKeys(t, r.After(0).Through(0), "[]")
	wantKeys(t, r.After(1<<63-1), "[]")
	refused(t, errOf(r.From(1).Before(-1).Reverse().Get(ctx)), keel.ErrInvalid, "key_range", "swap them")
	refused(t, errOf(r.From(1).Through(0).Remove(ctx)), keel.ErrInvalid, "swap them")
	refused(t, errOf(r.Remove(ctx)), keel.ErrInvalid, "no bound", "clear")
	refused(t, errOf(r.Limit(1).Remove(ctx)), keel.ErrInvalid, "no limit")
	refused(t, errOf(r.Limit(0).Get(ctx)), keel.ErrInvalid, "limit")
	refused(t, errOf(r.Prefix(1).Get(ctx)), keel.ErrInvalid, "use bounds")
	ok(r.After(-1 << 63).Through(0).Remove(ctx))(t)
	wantKeys(t, r, "[-9223372036854775808 255 9223372036854775807]")

	pairs := ok(keel.DeclareMap(ctx, k, "pairs", ok(keel.TupleOf(keel.String.Type(), keel.Int32.Type()))(t), keel.Bool))(t)
	for _, key := range []keel.Tuple{{"a", int32(-1)}, {"a", int32(2)}, {"ab", int32(0)}} {
		ok(pairs.Put(ctx, "a", key, true))(t)
	}
	wantKeys(t, pairs.Range("a").Prefix(keel.Tuple{"a"}).Reverse(), "[[a 2] [a -1]]")
	wantKeys(t, pairs.Range("a").Prefix(keel.Tuple{"a"}).From(keel.Tuple{"a", int32(0)}), "[[a 2]]")
	wantKeys(t, pairs.Range("a").Prefix(keel.Tuple{}).Limit(1), "[[a -1]]")
	refused(t, errOf(pairs.Range("a").Prefix(keel.Tuple{7}).Get(ctx)), keel.ErrInvalid, "prefix")
}

func TestRangesAndTrimsDoNotSeeWhatHasExpired(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	ctx, k := t.Context(), s.Client().Keyspace("shop", keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour, NoReadCleanup: true, RefreshOnRead: true})
	list, entries := ok(keel.DeclareList(ctx, k, "list", keel.Int64))(t), ok(keel.DeclareMap(ctx, k, "map", keel.Int64, keel.Bool))(t)
	write := func(numbers ...int64) {
		for _, n := range numbers {
			noError(t, errOf(list.Add(ctx, "a", n)), errOf(entries.Put(ctx, "a", n, true)))
		}
		s.Advance(40 * time.Minute)
	}
	write(1, 8, 9)
	wantKeys(t, entries.Range("a").Before(2), "[1]") // refreshes only this one
	write(4, 5, 6, 7)
	wantKeys(t, entries.Range("a").Reverse().Limit(2), "[7 6]")
	wantKeys(t, entries.Range("a").Through(4), "[1 4]")
	want := func(got []int64, err error) func(...int64) {
		return func(want ...int64) {
			t.Helper()
			if !slices.Equal(got, want) || err != nil {
				t.Errorf("got %v, %v; want %v", got, err, want)
			}
		}
	}
	want(list.First(ctx, "a", 2))(4, 5)
	want(list.Last(ctx, "a", 9))(4, 5, 6, 7)
	noError(t, errOf(list.DropFirst(ctx, "a", 1)), errOf(list.DropFirst(ctx, "a", 0)), errOf(list.KeepLast(ctx, "a", 4)))
	want(list.Get(ctx, "a"))(5, 6, 7)
	ok(list.KeepLast(ctx, "a", 2))(t)
	want(list.Get(ctx, "a"))(6, 7)
	want(list.Last(ctx, "a", 0))()
	refused(t, errOf(list.Last(ctx, "a", -1)), keel.ErrInvalid, "count")
	refused(t, errOf(list.DropFirst(ctx, "a", -1)), keel.ErrInvalid, "count")
	refused(t, errOf(list.DropFirst(ctx, "a", 1<<32)), keel.ErrTooLarge, "several steps")
	want(list.Get(ctx, "a"))(6, 7)
	ok(list.KeepLast(ctx, "a", 0))(t)
	want(list.Get(ctx, "a"))()

	lenient := ok(keel.DeclareList(ctx, k.WithTTL(keel.TTL{Duration: time.Hour, ReturnExpired: true}), "lenient", keel.Int64))(t)
	refused(t, errOf(lenient.DropFirst(ctx, "a", 1)), keel.ErrUnsupported, "unread")
}

func TestTypedScansOfSharesCoverTheStateOnce(t *testing.T) {
	type visit struct{ Page string }
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 3}))
	ctx, b := t.Context(), c.client.Batch()
	visits := ok(keel.DeclareMap(ctx, c.space, "visits", keel.Int32, keel.Struct[visit]()))(t)
	for key := range 100 {
		b.Add(visits.PutOp(key, int32(key), visit{fmt.Sprint("page ", key)}))
	}
	ok(b.Commit(ctx))(t)
	seen := map[any]int{}
	for worker := range 7 {
		share := ok(c.client.Share(ctx, worker, 7))(t)
		for row, err := range visits.Rows(ctx, keel.ScanOptions{KeyGroups: share}) {
			if seen[row.Key]++; err != nil || row.Value.Value.Page != fmt.Sprint("page ", row.Value.Key) || row.Group < uint32(share.Lo) || row.Group >= uint32(share.Hi) || seen[row.Key] > 1 {
				t.Fatalf("%+v in %s: %v", row, share, err)
			}
		}
	}
	if len(seen) != 100 {
		t.Errorf("the shares have %d keys", len(seen))
	}
	for _, err := range visits.Rows(ctx, keel.ScanOptions{KeyGroups: keel.KeyGroups{Lo: 5, Hi: 5}}) {
		refused(t, err, keel.ErrInvalid, "key_groups")
	}
}

func TestTheWatermarkCanBeRead(t *testing.T) {
	ctx, k := t.Context(), keeltest.New(t, keeltest.Options{Shards: 2}).Client().Keyspace("shop", keel.String.Type())
	refused(t, errOf(k.Watermark(ctx)), keel.ErrUndeclared, "event time")
	ok(keel.DeclareValue(ctx, k.WithTTL(keel.TTL{Duration: time.Hour, EventTime: true}), "v", keel.Bool))(t)
	if got := ok(k.Watermark(ctx))(t); !got.IsZero() {
		t.Errorf("the first watermark is %v", got)
	}
	for _, step := range [][2]int64{{0, 0}, {90, 90}, {30, 90}} {
		noError(t, k.AdvanceWatermark(ctx, second(step[0])))
		if got := ok(k.Watermark(ctx))(t); !got.Equal(second(step[1])) {
			t.Errorf("after %d s the watermark is %v", step[0], got)
		}
	}
}

package keeltest_test

import (
	"errors"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

type orderV1 struct {
	ID   int
	Note string
}

type orderV2 struct {
	Total int
	ID    int
}

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// joinLeft sends left records of key 1, and returns how many rows that adds to the result.
func joinLeft[T any](t *testing.T, k *keel.Keyspace, name string, codec keel.Codec[T], retract bool, values ...T) (rows int) {
	t.Helper()
	j, err := keel.DeclareJoin(t.Context(), k, name, keel.LeftJoin, codec, keel.String)
	noError(t, err)
	joiner := j.Joiner(keel.JoinOptions{MaxDelay: time.Hour}, func(row keel.JoinRow[T, string]) error {
		rows += map[bool]int{false: 1, true: -1}[row.Retract]
		return nil
	})
	for _, v := range values {
		r := j.Left(1, v)
		if retract {
			r = r.Retraction()
		}
		noError(t, joiner.Add(t.Context(), r))
	}
	noError(t, joiner.Flush(t.Context()))
	return rows
}

func TestRetractionFindsARecordOfAnotherSchema(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	check := func(what string, got, want int) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %d rows, want %d", what, got, want)
		}
	}
	v1, v2 := keel.Struct[orderV1](), keel.Struct[orderV2]()
	joinLeft(t, k, "struct", v1, false, orderV1{1, "a"}, orderV1{1, "b"}, orderV1{2, "c"})
	joinLeft(t, k, "struct", v2, false, orderV2{ID: 1}, orderV2{Total: 5, ID: 3})
	check("other values", joinLeft(t, k, "struct", v2, true, orderV2{Total: 9, ID: 1}, orderV2{ID: 3}), 0)
	check("more retractions than records", joinLeft(t, k, "struct", v2, true, orderV2{ID: 1}, orderV2{ID: 1}, orderV2{ID: 1}, orderV2{ID: 1}), -3)
	check("by the old program", joinLeft(t, k, "struct", v1, true, orderV1{ID: 3}, orderV1{2, "c"}), -2)

	joinLeft(t, k, "json", keel.JSON[[]orderV1](), false, []orderV1{{1, "a"}})
	check("JSON", joinLeft(t, k, "json", keel.JSON[[]orderV2](), true, []orderV2{{ID: 1}}), -1)

	// An Int64Value is a Duration without its second field.
	joinLeft(t, k, "proto", keel.Proto(&durationpb.Duration{}), false, &durationpb.Duration{Seconds: 1, Nanos: 2})
	check("protobuf", joinLeft(t, k, "proto", keel.Proto(&wrapperspb.Int64Value{}), true, wrapperspb.Int64(1)), -1)

	note := strings.Repeat("n", 900<<10)
	var small []orderV2
	for id := range 10 {
		joinLeft(t, k, "large", v1, false, orderV1{id, note})
		small = append(small, orderV2{ID: id})
	}
	check("more stored bytes than a request takes", joinLeft(t, k, "large", v2, true, small...), -10)
}

func TestRetractionRefreshesNoRecord(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	k, codec := joinKeyspace(s).WithTTL(keel.TTL{Duration: time.Hour, RefreshOnRead: true}), keel.Struct[orderV1]()
	joinLeft(t, k, "j", codec, false, orderV1{ID: 1}, orderV1{ID: 2})
	for id, want := range []int{-1, 0} {
		s.Advance(40 * time.Minute)
		if got := joinLeft(t, k, "j", codec, true, orderV1{ID: id + 1}); got != want {
			t.Errorf("record %d: %d rows, want %d", id+1, got, want)
		}
	}
}

func TestUnionListDoesNotMultiplyElementsOfAnotherSchema(t *testing.T) {
	c, ctx := keeltest.New(t, keeltest.Options{}).Client(), t.Context()
	old, err := keel.DeclareOperatorList(ctx, c, "l", keel.Union, 1, keel.Struct[orderV1]())
	noError(t, err)
	noError(t, errOf(old.Add(ctx, 0, orderV1{1, "a"})))
	l, err := keel.DeclareOperatorList(ctx, c, "l", keel.Union, 3, keel.Struct[orderV2]())
	noError(t, err)
	for subtask := range 3 {
		mine, err := l.Get(ctx, subtask)
		noError(t, err, errOf(l.Update(ctx, subtask, mine...)))
	}
	if all, err := l.All(ctx); err != nil || len(all) != 1 {
		t.Errorf("%v, %v", all, err)
	}
}

type cents struct{ n int64 }

// refusals uses a type in every kind of declaration, and returns their errors.
func refusals[T any](t *testing.T, c *keel.Client, codec keel.Codec[T], v T) []error {
	ctx, name := t.Context(), strings.NewReplacer("/", "", `"`, "").Replace(fmt.Sprintf("%.100s", fmt.Sprintf("%T", v)))
	k := c.Keyspace("types", keel.String.Type())
	return []error{
		errOf(keel.DeclareValue(ctx, k, "v"+name, codec)),
		errOf(keel.DeclareMap(ctx, k, "m"+name, keel.String, codec)),
		errOf(keel.DeclareReducingFunc(ctx, k, "f"+name, codec, func(a, _ T) T { return a })),
		errOf(keel.DeclareJoin(ctx, k, "j"+name, keel.InnerJoin, keel.String, codec)),
		errOf(keel.DeclareOperatorList(ctx, c, "list", keel.Split, 1, codec)),
		errOf(keel.NewBroadcast(c, "map", keel.String, codec).Put(ctx, "k", v)),
	}
}

func TestTypesThatWouldReadBackAsZeroAreRefused(t *testing.T) {
	c := keeltest.New(t, keeltest.Options{}).Client()
	type nested struct{ Prices map[string][]*cents }
	type Exported struct{ cents }
	type embedded struct {
		Exported
		ID int
	}
	type byValue struct{ Sums map[string]big.Int }
	for want, errs := range map[string][]error{
		"cents has type":    refusals(t, c, keel.JSON[cents](), cents{1}),
		"nested.Prices":     refusals(t, c, keel.Struct[nested](), nested{}),
		"embedded.Exported": refusals(t, c, keel.JSON[embedded](), embedded{Exported: Exported{cents: cents{1}}}),
		"use *big.Int":      refusals(t, c, keel.Struct[byValue](), byValue{}),
	} {
		for i, err := range errs {
			if !errors.Is(err, keel.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("declaration %d: got %v, want %q in it", i, err, want)
			}
		}
	}
	type fine struct {
		sync.Mutex
		At      time.Time
		Sum     big.Int
		Set     map[string]struct{}
		Skipped cents `json:"-"`
		Next    *fine
	}
	noError(t, refusals(t, c, keel.Struct[*fine](), &fine{})...)
}

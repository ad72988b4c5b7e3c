package keeltest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestConditionsOnMapEntries(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	ctx, client := t.Context(), s.Client()
	k := client.Keyspace("shop", keel.String.Type())
	stock := ok(keel.DeclareMap(ctx, k.WithTTL(keel.TTL{Duration: time.Hour}), "stock", keel.String, keel.String))(t)
	applied := ok(keel.DeclareList(ctx, k, "applied", keel.String))(t)
	ok(stock.Put(ctx, "k", "expired", "x"))(t)
	s.Advance(2 * time.Hour)
	ok(client.Batch().Add(stock.PutOp("k", "x", "x"), stock.PutOp("k", "", "y"), stock.PutOp("k", "empty", ""),
		stock.PutNullOp("k", "null"), stock.In("w").PutOp("k", "elsewhere", "x"), stock.PutOp("other", "absent", "x"),
	).Commit(ctx))(t)

	var want []string
	for _, tc := range []struct {
		name      string
		condition func(userKey string) keel.Precondition
		holdsFor  []string
	}{
		{"absent", func(u string) keel.Precondition { return stock.IfEntryAbsent("k", u) },
			[]string{"absent", "expired", "elsewhere"}},
		{"present", func(u string) keel.Precondition { return stock.IfEntryPresent("k", u) },
			[]string{"x", "", "empty", "null"}},
		{"null", func(u string) keel.Precondition { return stock.IfEntryNull("k", u) }, []string{"null"}},
		{"equal", func(u string) keel.Precondition { return stock.IfEntryEqual("k", u, "x") }, []string{"x"}},
		{"empty", func(u string) keel.Precondition { return stock.IfEntryEqual("k", u, "") }, []string{"empty"}},
		{"equal in a namespace", func(u string) keel.Precondition { return stock.In("w").IfEntryEqual("k", u, "x") },
			[]string{"elsewhere"}},
	} {
		for _, userKey := range []string{"x", "", "empty", "null", "absent", "expired", "elsewhere"} {
			name := fmt.Sprintf("%s %q", tc.name, userKey)
			_, err := client.Batch().Add(applied.AddOp("k", name)).Require(tc.condition(userKey)).Commit(ctx)
			if holds := slices.Contains(tc.holdsFor, userKey); holds && err == nil {
				want = append(want, name)
			} else if holds || !errors.Is(err, keel.ErrPrecondition) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if got := ok(applied.Get(ctx, "k"))(t); !slices.Equal(got, want) {
		t.Errorf("applied are %q, want %q", got, want)
	}
	bad := stock.IfEntryEqual("k", "x", "\xff")
	refused(t, errOf(client.Batch().Add(applied.ClearOp("k")).Require(bad).Commit(ctx)), keel.ErrInvalid, "value")
}

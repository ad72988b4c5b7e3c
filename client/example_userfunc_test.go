package keel_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	keel "github.com/keelstate/keelstate/client"
)

func ExampleDeclareReducingFunc() {
	ctx, shop := context.Background(), exampleClient().Keyspace("pricing", keel.String.Type())
	factor, err := keel.DeclareReducingFunc(ctx, shop, "discount", keel.Float64, func(a, b float64) float64 { return a * b })
	if err != nil {
		log.Fatal(err)
	}
	if _, err := factor.AddAll(ctx, "tea", 0.5, 0.75); err != nil {
		log.Fatal(err)
	}
	fmt.Println(factor.Get(ctx, "tea"))
	// Output: 0.375 true <nil>
}

// The mean price, weighted by the units sold.
func ExampleDeclareAggregatingFunc() {
	type sale struct{ Units, Price int }
	type totals struct{ Units, Revenue int }
	ctx, shop := context.Background(), exampleClient().Keyspace("pricing", keel.String.Type())
	price, err := keel.DeclareAggregatingFunc(ctx, shop, "price", keel.Struct[totals](), keel.Aggregator[sale, totals, float64]{
		Add:    func(t totals, s sale) totals { return totals{t.Units + s.Units, t.Revenue + s.Units*s.Price} },
		Merge:  func(a, b totals) totals { return totals{a.Units + b.Units, a.Revenue + b.Revenue} },
		Result: func(t totals) float64 { return float64(t.Revenue) / float64(t.Units) },
	})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := price.AddAll(ctx, "tea", sale{3, 10}, sale{1, 20}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(price.Get(ctx, "tea"))
	// Output: 12.5 true <nil>
}

// A field may be added, but its type may not change.
func ExampleStruct() {
	ctx, crm := context.Background(), exampleClient().Keyspace("crm", keel.String.Type())
	type userV1 struct{ Name string }
	old, err := keel.DeclareValue(ctx, crm, "users", keel.Struct[userV1]())
	if err != nil {
		log.Fatal(err)
	}
	if _, err := old.Set(ctx, "u1", userV1{"Ann"}); err != nil {
		log.Fatal(err)
	}

	type userV2 struct {
		Name   string
		Visits int
	}
	users, err := keel.DeclareValue(ctx, crm, "users", keel.Struct[userV2]())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(users.Get(ctx, "u1"))
	fmt.Println("version", users.Declaration().CodecVersion)

	type userV3 struct{ Visits []string }
	_, err = keel.DeclareValue(ctx, crm, "users", keel.Struct[userV3]())
	if e, ok := errors.AsType[*keel.Error](err); ok {
		fmt.Println("refused:", e.Field)
	}
	// Output:
	// {Ann 0} true <nil>
	// version 2
	// refused: schema.Visits
}

func ExampleProto() {
	ctx, crm := context.Background(), exampleClient().Keyspace("crm", keel.String.Type())
	waited, err := keel.DeclareValue(ctx, crm, "waited", keel.Proto(&durationpb.Duration{}))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := waited.Set(ctx, "u1", durationpb.New(90*time.Second)); err != nil {
		log.Fatal(err)
	}
	d, found, err := waited.Get(ctx, "u1")
	fmt.Println(d.AsDuration(), found, err)
	// Output: 1m30s true <nil>
}

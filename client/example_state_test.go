package keel_test

import (
	"context"
	"fmt"
	"log"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// A value holds one item per key. A condition makes a read and a write atomic.
func ExampleValue() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	bank := client.Keyspace("bank", keel.String.Type())
	balance, err := keel.DeclareValue(ctx, bank, "balance", keel.Int64)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := balance.Set(ctx, "ann", 100); err != nil {
		log.Fatal(err)
	}
	for range 2 {
		set, _, err := balance.CompareAndSet(ctx, "ann", 70, balance.IfEqual("ann", 100))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("set:", set)
	}
	fmt.Println(balance.Get(ctx, "ann"))
	fmt.Println(balance.Get(ctx, "bob"))
	// Output:
	// set: true
	// set: false
	// 70 true <nil>
	// 0 false <nil>
}

// A list keeps its elements in the order they were added.
func ExampleList() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	site := client.Keyspace("site", keel.String.Type())
	pages, err := keel.DeclareList(ctx, site, "pages", keel.String)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := pages.AddAll(ctx, "ann", "/home", "/cart", "/home"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(pages.Get(ctx, "ann"))
	// Output:
	// [/home /cart /home] <nil>
}

// A map has entries under each key, which are read and written separately.
func ExampleMap() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	shop := client.Keyspace("shop", keel.String.Type())
	cart, err := keel.DeclareMap(ctx, shop, "cart", keel.String, keel.Int64)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := client.Batch().Add(cart.PutOp("ann", "apples", 3), cart.PutOp("ann", "lemons", 2)).Commit(ctx); err != nil {
		log.Fatal(err)
	}
	for entry, err := range cart.Entries(ctx, "ann") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(entry.Key, entry.Value)
	}
	// Output:
	// apples 3
	// lemons 2
}

// A reducing state folds what is added into one value per key and namespace.
func ExampleReducing() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	stores := client.Keyspace("stores", keel.String.Type())
	sales, err := keel.DeclareReducing(ctx, stores, "sales", "sum", keel.Int64)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := sales.In("monday").AddAll(ctx, "north", 5, 7); err != nil {
		log.Fatal(err)
	}
	if _, err := sales.In("week").Add(ctx, "north", 30); err != nil {
		log.Fatal(err)
	}
	if _, err := sales.In("week").MergeNamespaces(ctx, "north", keel.NamespaceOf([]byte("monday"))); err != nil {
		log.Fatal(err)
	}
	fmt.Println(sales.In("week").Get(ctx, "north"))
	fmt.Println(sales.In("monday").Get(ctx, "north"))
	// Output:
	// 42 true <nil>
	// 0 false <nil>
}

// The result of an aggregating state can have another type than its input.
func ExampleAggregating() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	airports := client.Keyspace("airports", keel.String.Type())
	delay, err := keel.DeclareAggregating(ctx, airports, "delay", "mean", keel.Int64, keel.Float64)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := delay.AddAll(ctx, "ATL", 10, 15); err != nil {
		log.Fatal(err)
	}
	fmt.Println(delay.Get(ctx, "ATL"))
	// Output:
	// 12.5 true <nil>
}

// Every node holds a broadcast state. A mirror keeps a copy in this process too.
func ExampleBroadcast() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	rules := keel.NewBroadcast(client, "rules", keel.String, keel.Int64)
	if _, err := rules.Put(ctx, "limit", 500); err != nil {
		log.Fatal(err)
	}
	mirror, err := rules.ReadOnly().Mirror(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer mirror.Close()
	limit, err := mirror.Get("limit") // no network call
	fmt.Println(limit.Value, err)
	revision, err := rules.Put(ctx, "limit", 800)
	if err != nil {
		log.Fatal(err)
	}
	err = mirror.WaitForRevision(ctx, revision)
	if err != nil {
		log.Fatal(err)
	}
	limit, err = mirror.Get("limit")
	fmt.Println(limit.Value, err)
	// Output:
	// 500 <nil>
	// 800 <nil>
}

// A split list is divided among the subtasks when the parallelism changes.
func ExampleOperatorList_split() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	offsets, err := keel.DeclareOperatorList(ctx, client, "offsets", keel.Split, 1, keel.String)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := offsets.Update(ctx, 0, "p0=17", "p1=4", "p2=9"); err != nil {
		log.Fatal(err)
	}
	offsets, err = keel.DeclareOperatorList(ctx, client, "offsets", keel.Split, 2, keel.String)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(offsets.Get(ctx, 0))
	fmt.Println(offsets.Get(ctx, 1))
	// Output:
	// [p0=17 p1=4] <nil>
	// [p2=9] <nil>
}

// A union list gives every subtask all elements when the parallelism changes.
func ExampleOperatorList_union() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	done, err := keel.DeclareOperatorList(ctx, client, "done", keel.Union, 2, keel.String)
	if err != nil {
		log.Fatal(err)
	}
	for subtask, file := range []string{"a.csv", "b.csv"} {
		if _, err := done.Add(ctx, subtask, file); err != nil {
			log.Fatal(err)
		}
	}
	done, err = keel.DeclareOperatorList(ctx, client, "done", keel.Union, 3, keel.String)
	if err != nil {
		log.Fatal(err)
	}
	for subtask := range done.Parallelism() {
		fmt.Println(done.Get(ctx, subtask))
	}
	// Output:
	// [a.csv b.csv] <nil>
	// [a.csv b.csv] <nil>
	// [a.csv b.csv] <nil>
}

// Each element expires separately: here by the watermark, and without EventTime by the shard clock.
func ExampleTTL() {
	ctx, client := context.Background(), exampleClient() // in your program: keel.Open
	clicks := client.Keyspace("clicks", keel.String.Type()).WithTTL(keel.TTL{Duration: time.Hour, EventTime: true})
	recent, err := keel.DeclareList(ctx, clicks, "recent", keel.String)
	if err != nil {
		log.Fatal(err)
	}
	noon := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	if _, err := recent.Add(keel.WithEventTime(ctx, noon), "ann", "/home"); err != nil {
		log.Fatal(err)
	}
	if _, err := recent.Add(keel.WithEventTime(ctx, noon.Add(30*time.Minute)), "ann", "/cart"); err != nil {
		log.Fatal(err)
	}
	for _, later := range []time.Duration{59 * time.Minute, 60 * time.Minute, 90 * time.Minute} {
		err := clicks.AdvanceWatermark(ctx, noon.Add(later))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(recent.Get(ctx, "ann"))
	}
	// Output:
	// [/home /cart] <nil>
	// [/cart] <nil>
	// [] <nil>
}

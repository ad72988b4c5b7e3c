// Command clientload is the Go load of `ksbench clients`; type clientLoad there describes its input and output.
//
// This file must not use more than the released client has, because it is also built in older checkouts.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const (
	keys       = 10_000
	inFlight   = 64
	valueBytes = 100
)

var options []keel.Option

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	begun := time.Now()
	size, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return err
	}
	client, err := keel.Open(ctx, os.Args[1:2], options...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close(ctx)) }()
	state, err := keel.DeclareValue(ctx, client.Keyspace("bench", keel.String.Type()), "value", keel.Bytes)
	if err != nil {
		return err
	}
	value := make([]byte, valueBytes)
	write := func() *keel.Pending {
		b := client.Batch()
		for range size {
			b.Add(state.SetOp("key-"+strconv.Itoa(rand.IntN(keys)), value))
		}
		return b.Start(ctx)
	}
	if _, err := write().Wait(ctx); err != nil {
		return err
	}
	fmt.Println(time.Since(begun).Seconds())
	for turns := bufio.NewScanner(os.Stdin); turns.Scan(); {
		seconds, err := strconv.ParseFloat(turns.Text(), 64)
		if err != nil {
			return err
		}
		batches, err := rate(ctx, write, seconds)
		if err != nil {
			return err
		}
		fmt.Println(batches)
	}
	return nil
}

func rate(ctx context.Context, write func() *keel.Pending, seconds float64) (float64, error) {
	var open []*keel.Pending
	begun := time.Now()
	for done := 0.0; ; done++ {
		for len(open) < inFlight && time.Since(begun).Seconds() < seconds {
			open = append(open, write())
		}
		if len(open) == 0 {
			return done / time.Since(begun).Seconds(), nil
		}
		if _, err := open[0].Wait(ctx); err != nil {
			return 0, err
		}
		open = open[1:]
	}
}

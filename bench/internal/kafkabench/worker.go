package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/kafka"
)

// result is what a worker prints as JSON. Its rate is from the first record until all are stored.
type result struct{ Rate, FirstRecordMs, MiB float64 }

// work is one process. Its arguments are plain or go, an endpoint, a broker, a topic, a name and a number of records.
func work(ctx context.Context) error {
	n, err := strconv.Atoi(flag.Arg(5))
	if err != nil {
		return err
	}
	client, err := keel.Open(ctx, []string{flag.Arg(1)})
	if err != nil {
		return err
	}
	space := client.Keyspace(flag.Arg(4), keel.String.Type())
	state, err := keel.DeclareValue(ctx, space, "value", keel.Bytes)
	if err != nil {
		return err
	}
	var r result
	begun := time.Now()
	if flag.Arg(0) == "plain" {
		err = writePlain(ctx, client, state, n)
	} else {
		begun, r.FirstRecordMs, err = consume(ctx, space, state, n)
	}
	r.Rate = float64(n) / time.Since(begun).Seconds()
	status, readErr := os.ReadFile("/proc/self/status")
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, scanErr := fmt.Sscan(peak, &r.MiB)
	r.MiB /= 1024
	return errors.Join(err, readErr, scanErr, json.NewEncoder(os.Stdout).Encode(r), client.Close(ctx))
}

func writePlain(ctx context.Context, client *keel.Client, state *keel.Value[[]byte], n int) (err error) {
	const batch, inFlight = 100, 64
	value, random := make([]byte, valueBytes), rand.NewChaCha8([32]byte{})
	var open []*keel.Pending
	for left := n; err == nil && (left > 0 || len(open) > 0); open = open[1:] {
		for ; left > 0 && len(open) < inFlight; left -= batch {
			b := client.Batch()
			for range batch {
				_, _ = random.Read(value) // it never fails
				b.Add(state.SetOp(randomKey(n), value))
			}
			open = append(open, b.Start(ctx))
		}
		_, err = open[0].Wait(ctx)
	}
	return err
}

// assignment notes when the broker has told the worker its partitions.
type assignment struct{ at atomic.Pointer[time.Time] }

func (a *assignment) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == kmsg.SyncGroup.Int16() || key == kmsg.ConsumerGroupHeartbeat.Int16() {
		a.at.Store(new(time.Now()))
	}
}

func consume(ctx context.Context, space *keel.Keyspace, state *keel.Value[[]byte],
	n int) (first time.Time, afterMs float64, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var assigned assignment
	err = kafka.Consumer[[]byte]{Keyspace: space, Brokers: []string{flag.Arg(2)}, Topic: flag.Arg(3),
		Group: flag.Arg(4), Options: []kgo.Opt{kgo.WithHooks(&assigned)},
		OnRecord: func(ctx context.Context, r kafka.Record[[]byte]) error {
			if first.IsZero() {
				first, afterMs = time.Now(), time.Since(*assigned.at.Load()).Seconds()*1000
			}
			old, found, getErr := state.Get(ctx, r.Key)
			if found {
				r.Value[0] = old[0] + 1
			}
			if n--; n == 0 {
				stop()
			}
			_, err := state.Set(ctx, r.Key, r.Value)
			return errors.Join(getErr, err)
		}}.Run(ctx)
	return first, afterMs, err
}

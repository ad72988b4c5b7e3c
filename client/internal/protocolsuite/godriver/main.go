// Command godriver runs the Go client for the protocol suite (docs/protocol-suite.md).
//
// It must not know anything but the client's public API.
//
// Concurrency: it runs one command at a time.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
)

type driver struct {
	client  *keel.Client
	timeout time.Duration
	reader  *metric.ManualReader
	keyType string
	list    *keel.List[string]
	started []*keel.Pending
}

func main() {
	d := &driver{timeout: time.Minute}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		ctx, cancel := context.WithTimeout(context.Background(), d.timeout)
		result, err := d.run(ctx, words[0], words[1:])
		cancel()
		if e, ok := errors.AsType[*keel.Error](err); ok {
			fmt.Println("error", e.Code, strings.ReplaceAll(e.Outcome.String(), " ", "_"), e)
		} else if err != nil {
			panic(err)
		} else {
			fmt.Println("ok", strings.Join(result, " "))
		}
	}
}

func (d *driver) run(ctx context.Context, command string, args []string) (result []string, err error) {
	switch command {
	case "features":
		result = []string{"batches", "broadcast", "concurrent", "detours", "logs", "metrics", "watermarks"}
	case "open":
		*d = driver{timeout: time.Duration(number(args[1])) * time.Millisecond, reader: metric.NewManualReader()}
		d.client, err = keel.Open(ctx, strings.Split(args[0], ","),
			keel.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(d.reader))))
	case "declare":
		keyType, _ := keel.ParseType(args[0])
		d.keyType = args[0]
		d.list, err = keel.DeclareList(ctx, d.client.Keyspace(args[0], keyType), "list", keel.String)
	case "add", "add-concurrently":
		var adds errgroup.Group
		for _, value := range args[1:] {
			adds.Go(func() error { _, err := d.list.Add(ctx, d.key(args[0]), value); return err })
		}
		err = adds.Wait()
	case "get":
		return d.list.Get(ctx, d.key(args[0]))
	case "start":
		d.started = append(d.started, d.batch(args).Start(ctx))
	case "start-atomic":
		d.started = append(d.started, d.batch(args).Atomic().Start(ctx))
	case "wait":
		_, err = d.started[0].Wait(ctx)
		d.started = d.started[1:]
	case "put":
		_, err = keel.NewBroadcast(d.client, "rules", keel.String, keel.String).Put(ctx, args[0], args[1])
	case "lookup":
		_, err = keel.NewBroadcast(d.client, "rules", keel.String, keel.String).Get(ctx, args[0])
	case "watermark":
		ttl := keel.TTL{Duration: time.Hour, EventTime: true}
		events := d.client.Keyspace("events", keel.String.Type()).WithTTL(ttl)
		if _, err = keel.DeclareList(ctx, events, "list", keel.String); err == nil {
			err = events.AdvanceWatermark(ctx, time.UnixMilli(int64(number(args[0]))))
		}
	case "metrics":
		return d.metrics(ctx)
	case "close":
		_ = d.client.Close(ctx) // the suite may have left no node to say goodbye to
	default:
		err = errors.New("unknown command " + command)
	}
	return result, err
}

func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func (d *driver) key(text string) any {
	if d.keyType == "string" {
		return text
	}
	return number(text)
}

func (d *driver) batch(args []string) *keel.Batch {
	b := d.client.Batch()
	for pair := range slices.Chunk(args, 2) {
		b.Add(d.list.AddOp(d.key(pair[0]), pair[1]))
	}
	return b
}

func (d *driver) metrics(ctx context.Context) (points []string, _ error) {
	var all metricdata.ResourceMetrics
	if err := d.reader.Collect(ctx, &all); err != nil {
		return nil, err
	}
	for _, m := range all.ScopeMetrics[0].Metrics {
		add := func(labels attribute.Set, value any) {
			name := strings.TrimSuffix(m.Name+","+labels.Encoded(attribute.DefaultEncoder()), ",")
			points = append(points, fmt.Sprint(name, ":", value))
		}
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				add(p.Attributes, p.Value)
			}
		case metricdata.Sum[float64]:
			for _, p := range data.DataPoints {
				add(p.Attributes, p.Value)
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				add(p.Attributes, p.Count)
			}
		}
	}
	return points, nil
}

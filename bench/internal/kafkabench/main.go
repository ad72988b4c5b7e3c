// Command kafkabench measures Kafka consumers that read, change and write a value.
// It runs in the root of a checkout that has built bin/.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/keelstate/keelstate/tests/broker"
	"github.com/keelstate/keelstate/tests/procs"
)

const valueBytes = 100

var (
	records = flag.Int("records", 1_000_000, "the records of the large topics; each topic has as many possible keys")
	rounds  = flag.Int("rounds", 3, "how often each side is measured")
	quick   = flag.Bool("quick", false, "measure only the Go consumer and plain batches")
)

type bench struct {
	*broker.Broker
	cluster *procs.Cluster
	// ends has the number of records in each topic.
	ends    map[string]int
	samples map[string][]float64
}

func main() {
	flag.Parse()
	do := run
	if flag.NArg() > 0 {
		do = work
	}
	if err := do(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp(".bench", "kafka-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b := &bench{ends: map[string]int{}, samples: map[string][]float64{},
		cluster: &procs.Cluster{Dir: dir, NodeBinary: "bin/keelstate-node", KeelctlBinary: "bin/keelctl"}}
	if b.Broker, err = broker.Start(ctx, ".", dir); err != nil {
		return err
	}
	defer b.Close()
	defer b.cluster.Kill()
	err = errors.Join(b.cluster.Grow(ctx, 3), b.cluster.Init(ctx, "--shards", "4"),
		b.fill(ctx, "large", 8, *records))
	if !*quick {
		err = errors.Join(err, b.fill(ctx, "small", 8, *records/10), b.fill(ctx, "wide", 256, *records))
	}
	for round := 0; round < *rounds && err == nil; round++ {
		err = b.round(ctx, round)
	}
	for _, name := range slices.Sorted(maps.Keys(b.samples)) {
		v := slices.Sorted(slices.Values(b.samples[name]))
		fmt.Printf("%-55s median %.2f, lowest %.2f, highest %.2f\n", name, v[len(v)/2], v[0], v[len(v)-1])
	}
	return err
}

func randomKey(keys int) string { return "key-" + strconv.Itoa(rand.IntN(keys)) }

// fill draws from as many keys as the topic has records, so that the state grows in proportion.
func (b *bench) fill(ctx context.Context, topic string, partitions int32, n int) (err error) {
	if b.ends[topic] == 0 {
		err = b.Create(ctx, topic, partitions)
	}
	all, random := make([]*kgo.Record, n), rand.NewChaCha8([32]byte{})
	for i := range all {
		key := []byte(randomKey(b.ends[topic] + n))
		all[i] = &kgo.Record{Topic: topic, Partition: broker.Murmur2(key, partitions), Key: key,
			Value: make([]byte, valueBytes)}
		_, _ = random.Read(all[i].Value) // it never fails
	}
	b.ends[topic] += n
	return errors.Join(err, b.Produce(ctx, all...))
}

// measure runs a worker until it has stored so many records.
func (b *bench) measure(ctx context.Context, program, topic, name string, n int) (r result, _ error) {
	cmd := exec.CommandContext(ctx, os.Args[0], program)
	if program == "python" {
		cmd = exec.CommandContext(ctx, ".deps/python/bin/python", "-B", "bench/internal/kafkabench/worker.py")
		cmd.Env = append(cmd.Environ(), "PYTHONPATH=clients/python/src:.deps/kafka-python")
	}
	cmd.Args = append(cmd.Args, b.cluster.Endpoints()[0], b.Address, topic, name, fmt.Sprint(n))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &r)
	}
	return r, err
}

// side gives each run a new keyspace, and drops its state so that no compaction slows the next one.
func (b *bench) side(ctx context.Context, program, topic string, round int) (result, error) {
	name := fmt.Sprint(program, "-", topic, "-", round)
	r, err := b.measure(ctx, program, topic, name, b.ends[topic])
	var restarts []float64
	for i := 0; i < 5 && err == nil && program == "go" && topic != "wide" && !*quick; i++ {
		var again result
		if err = b.fill(ctx, topic, 8, 1); err == nil {
			again, err = b.measure(ctx, program, topic, name, 1)
		}
		restarts = append(restarts, again.FirstRecordMs)
		r.FirstRecordMs = slices.Sorted(slices.Values(restarts))[i/2]
	}
	fmt.Printf("%-16s %6.0f records/s, first record after %4.0f ms, %3.0f MiB\n", name, r.Rate, r.FirstRecordMs, r.MiB)
	_, dropErr := b.cluster.Ctl(ctx, "state", "drop", name, "value", "--yes")
	return r, errors.Join(err, dropErr)
}

func (b *bench) round(ctx context.Context, round int) (err error) {
	var plain, small, large, wide, python result
	sides := map[*result][2]string{&plain: {"plain", "large"}, &small: {"go", "small"}, &large: {"go", "large"},
		&wide: {"go", "wide"}, &python: {"python", "large"}}
	for to, s := range sides { // in varying order
		if *quick && to != &plain && to != &large {
			continue
		}
		if *to, err = b.side(ctx, s[0], s[1], round); err != nil {
			return err
		}
	}
	for name, ratio := range map[string]float64{
		"rate, against plain batches of 100":                 large.Rate / plain.Rate,
		"rate of Python, against Go":                         python.Rate / large.Rate,
		"rate with 256 partitions, against 8":                wide.Rate / large.Rate,
		"time to the first record, with ten times the state": large.FirstRecordMs / small.FirstRecordMs,
		"memory, with ten times the backlog":                 large.MiB / small.MiB,
	} {
		if ratio > 0 && !math.IsInf(ratio, 0) { // both sides have run
			b.samples[name] = append(b.samples[name], ratio)
		}
	}
	return nil
}

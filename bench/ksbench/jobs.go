package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

const jobsKeyspace = "bench-jobs"

// jobsBench measures ownership, the change feed and timers, each beside its baseline.
type jobsBench struct {
	common
	parts, sizes string
	rounds, keys int
	frozen       int
	duration     time.Duration

	client *keel.Client
	space  *keel.Keyspace
}

func jobsCommand() *cobra.Command {
	o := &jobsBench{}
	cmd := &cobra.Command{Use: "jobs", Short: "Measure ownership, the change feed and timers", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) }}
	o.register(cmd)
	cmd.Flags().StringVar(&o.parts, "parts", "owned,feed,delay,readers,timers", "what to measure")
	cmd.Flags().StringVar(&o.sizes, "per", "1,100,2000", "keys of a batch")
	cmd.Flags().IntVar(&o.keys, "keys", 100_000, "number of keys that writes choose from")
	cmd.Flags().IntVar(&o.frozen, "frozen", 100, "how many of 1,000 readers are frozen")
	cmd.Flags().IntVar(&o.rounds, "rounds", 15, "how often each case is measured")
	cmd.Flags().DurationVar(&o.duration, "time", time.Second, "how long each measurement takes")
	return cmd
}

func (o *jobsBench) run(ctx context.Context) (err error) {
	if o.rounds < 1 || o.keys < 1 || o.duration <= 0 {
		return errors.New("give --rounds, --keys and --time above 0")
	}
	if o.client, err = o.open(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeClient(o.client)) }()
	o.space = o.client.Keyspace(jobsKeyspace, keel.String.Type())
	parts := map[string]func(context.Context) error{"owned": o.owned, "feed": o.feed, "delay": o.delay, "readers": o.readers, "timers": o.timers}
	for name := range strings.SplitSeq(o.parts, ",") {
		if parts[name] == nil {
			return fmt.Errorf("part %q is not owned, feed, delay, readers or timers", name)
		}
		if err := errors.Join(parts[name](ctx), o.dropStates(ctx)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (o *jobsBench) dropStates(ctx context.Context) error {
	all, err := o.client.States(ctx, jobsKeyspace)
	for _, d := range all {
		err = errors.Join(err, o.client.Drop(ctx, jobsKeyspace, d.Name))
	}
	return err
}

// side is one way to do the same work.
type side struct {
	name    string
	measure func() (float64, error)
}

// compare shows the first side's figure and the others' ratios to it. Each round begins with another side.
func (o *jobsBench) compare(part, of string, sides ...side) error {
	for round := range o.rounds {
		load, all := loadAverage(), make([]figure, len(sides))
		for i := range sides {
			at := (i + round) % len(sides)
			v, err := sides[at].measure()
			if err != nil {
				return err
			}
			all[at] = figure{sides[at].name, v}
		}
		for i := range all[1:] {
			all[i+1].Value /= all[0].Value
		}
		if err := o.show(part, of, load, all...); err != nil {
			return err
		}
	}
	return nil
}

// forSizes calls f with each size of a batch.
func (o *jobsBench) forSizes(f func(per int, of string) error) error {
	sizes, err := numbers(o.sizes)
	for i := 0; i < len(sizes) && err == nil; i++ {
		err = f(sizes[i], fmt.Sprintf("batches of %d", sizes[i]))
	}
	return err
}

// pipeline writes as a job does, from one goroutine with several batches open, and returns keys per second.
func (o *jobsBench) pipeline(ctx context.Context, per int, batch func() *keel.Batch, add func(*keel.Batch, string)) (float64, error) {
	var open []*keel.Pending
	r, depth, keys, start := rand.New(rand.NewPCG(1, 2)), min(64, max(4, 6400/per)), 0, time.Now()
	for writing := true; writing || len(open) > 0; writing = time.Since(start) < o.duration {
		if writing && len(open) < depth {
			b := batch()
			for range per {
				add(b, strconv.Itoa(r.IntN(o.keys)))
			}
			open = append(open, b.Start(ctx))
			continue
		}
		if _, err := open[0].Wait(ctx); err != nil {
			return 0, err
		}
		open, keys = open[1:], keys+per
	}
	return float64(keys) / time.Since(start).Seconds(), nil
}

// owned compares plain writes with fenced ones, and with those that also store their position.
// Plain writes are measured twice, which shows the noise.
func (o *jobsBench) owned(ctx context.Context) error {
	state, err := keel.DeclareValue(ctx, o.space, "value", keel.Bytes)
	if err != nil {
		return err
	}
	job, err := keel.DeclareJob(ctx, o.space, "job")
	if err != nil {
		return err
	}
	owner, err := job.AcquireShare(ctx, 0, 1)
	if err != nil {
		return err
	}
	offset, err := owner.Offset("source")
	if err != nil {
		return err
	}
	value := make([]byte, 100)
	add := func(b *keel.Batch, key string) { b.Add(state.SetOp(key, value)) }
	record := func(b *keel.Batch, key string) {
		b.Record("source", offset, state.SetOp(key, value))
		offset++
	}
	return o.forSizes(func(per int, of string) error {
		return o.compare("owned", of,
			side{"plain keys/s", func() (float64, error) { return o.pipeline(ctx, per, o.client.Batch, add) }},
			side{"plain again", func() (float64, error) { return o.pipeline(ctx, per, o.client.Batch, add) }},
			side{"fenced", func() (float64, error) { return o.pipeline(ctx, per, owner.Batch, add) }},
			side{"with positions", func() (float64, error) { return o.pipeline(ctx, per, owner.Batch, record) }})
	})
}

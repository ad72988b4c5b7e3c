package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

const noisyKeyspace = "bench-noisy"

// quotaBench measures a job's writes alone and beside a job that exceeds its quota.
type quotaBench struct {
	common
	rate     uint64
	factor   float64
	rounds   int
	duration time.Duration

	quiet, noisy *keel.Value[[]byte]
	// allowed is the quota of all nodes that lead a shard.
	allowed float64
}

func quotaCommand() *cobra.Command {
	o := &quotaBench{}
	cmd := &cobra.Command{Use: "quota", Short: "Measure a job's write p99 beside a job that sends ten times its quota", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) }}
	o.register(cmd)
	cmd.Flags().Uint64Var(&o.rate, "quota", 1000, "mutations per second and node of the other job")
	cmd.Flags().Float64Var(&o.factor, "factor", 10, "how many times its quota the other job offers; below 1 shows what its admitted writes cost")
	cmd.Flags().IntVar(&o.rounds, "rounds", 3, "how often to measure both cases")
	cmd.Flags().DurationVar(&o.duration, "duration", 10*time.Second, "of each case")
	return cmd
}

func (o *quotaBench) run(ctx context.Context) (err error) {
	if o.rate == 0 || o.factor <= 0 || o.rounds < 1 || o.duration <= 0 {
		return errors.New("give --quota, --factor, --rounds and --duration above 0")
	}
	var clients [2]*keel.Client
	for i := range clients {
		if clients[i], err = o.open(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, closeClient(clients[i])) }()
	}
	if o.quiet, err = values(ctx, clients[0]); err != nil {
		return err
	}
	if o.noisy, err = keel.DeclareValue(ctx, clients[1].Keyspace(noisyKeyspace, keel.String.Type()), "value", keel.Bytes); err != nil {
		return err
	}
	topology, err := clients[0].Topology(ctx)
	if err != nil {
		return err
	}
	leaders := map[string]bool{}
	for _, s := range topology.GetShards() {
		leaders[s.GetLeaderHint()] = true
	}
	o.allowed = float64(o.rate) * float64(len(leaders))
	if _, err := clients[0].SetQuota(ctx, noisyKeyspace, keel.QuotaChange{MutationsPerSecond: &o.rate}); err != nil {
		return err
	}
	for round := 0; round < o.rounds && err == nil; round++ {
		err = o.round(ctx)
	}
	_, removeErr := clients[0].SetQuota(context.WithoutCancel(ctx), noisyKeyspace, keel.QuotaChange{MutationsPerSecond: new(uint64)})
	return errors.Join(err, removeErr)
}

func (o *quotaBench) round(ctx context.Context) error {
	alone, err := o.quietP99(ctx)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	flooding, stop := context.WithCancel(ctx)
	defer stop()
	var offered, applied atomic.Int64
	wg.Go(func() { o.flood(flooding, &wg, &offered, &applied) })
	select { // the allowance that was saved up is spent first
	case <-time.After(2 * time.Second):
	case <-ctx.Done():
	}
	start, offeredBefore, appliedBefore := time.Now(), offered.Load(), applied.Load()
	beside, err := o.quietP99(ctx)
	if err != nil {
		return err
	}
	allowed := o.allowed * time.Since(start).Seconds()
	return o.show("quota", fmt.Sprintf("beside %g times a quota of %d/s", o.factor, o.rate), loadAverage(),
		figure{"alone p99 ms", alone}, figure{"p99 ms", beside}, figure{"ratio", beside / alone},
		figure{"offered/quota", float64(offered.Load()-offeredBefore) / allowed}, figure{"applied/quota", float64(applied.Load()-appliedBefore) / allowed})
}

// quietP99 writes one key at a time.
func (o *quotaBench) quietP99(ctx context.Context) (float64, error) {
	h, value := newHistogram(), make([]byte, 100)
	for i, end := 0, time.Now().Add(o.duration); time.Now().Before(end); i++ {
		start := time.Now()
		_, err := o.quiet.Set(ctx, fmt.Sprint(i%10_000), value)
		if err := errors.Join(err, h.RecordValue(time.Since(start).Microseconds())); err != nil {
			return 0, err
		}
	}
	return float64(h.ValueAtQuantile(99)) / 1000, nil
}

// flood offers a multiple of the quota. A write that finds all of the job's writers busy is
// dropped, as a job with a bounded backlog has to.
func (o *quotaBench) flood(ctx context.Context, wg *sync.WaitGroup, offered, applied *atomic.Int64) {
	const writers = 2048
	keys, value := make(chan int64), make([]byte, 100)
	defer close(keys)
	for range writers {
		wg.Go(func() {
			for key := range keys {
				if _, err := o.noisy.Set(ctx, fmt.Sprint(key%10_000), value); err == nil {
					applied.Add(1)
				}
			}
		})
	}
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for start := time.Now(); ctx.Err() == nil; <-tick.C {
		for due := int64(o.factor * o.allowed * time.Since(start).Seconds()); offered.Load() < due; {
			select {
			case keys <- offered.Add(1):
			default:
			}
		}
	}
}

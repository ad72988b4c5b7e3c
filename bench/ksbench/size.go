package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
)

const (
	sizeValueBytes = 200
	sizeWriters    = 16
	sizeBatch      = 100
	rateClients    = 64
	rateTime       = 3 * time.Second
)

// withCluster gives a function three new nodes and a client of them.
func (o *checkpointOptions) withCluster(ctx context.Context, shards string, do func(*fleet, *keel.Client) error) error {
	return o.with(ctx, storeFile, func(f *fleet) error {
		if err := f.start(ctx, 3); err != nil {
			return err
		}
		if err := f.Init(ctx, "--shards", shards); err != nil {
			return err
		}
		client, err := f.open(ctx)
		if err != nil {
			return err
		}
		return errors.Join(do(f, client), closeClient(client))
	})
}

// showPeak shows the most memory that any node has held.
func (o *checkpointOptions) showPeak(part string, f *fleet) error {
	most := 0
	for _, n := range f.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Cmd.Process.Pid))
		if err != nil {
			return err
		}
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var kib int
		if _, err := fmt.Sscan(line, &kib); err != nil {
			return fmt.Errorf("reading the peak memory of %s: %w", n.ID, err)
		}
		most = max(most, kib)
	}
	return o.show(part, "--memory "+o.memory, loadAverage(), figure{"peak_MiB", float64(most >> 10)})
}

// rate is the calls per second of rateClients clients.
func rate(ctx context.Context, call func(context.Context) error) (float64, error) {
	var calls atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for range rateClients {
		g.Go(func() (err error) {
			for ; err == nil && time.Since(start) < rateTime; calls.Add(1) {
				err = call(ctx)
			}
			return err
		})
	}
	err := g.Wait()
	return float64(calls.Load()) / time.Since(start).Seconds(), err
}

// filling is what a fill saw in each tenth of its keys.
type filling struct {
	mu      sync.Mutex
	ended   [11]time.Time // the first is the start
	longest [10]time.Duration
}

func (f *filling) rate(keys, from, to int) float64 {
	return float64(keys*(to-from)) / 10 / f.ended[to].Sub(f.ended[from]).Seconds()
}

func (f *filling) run(ctx context.Context, d *dataset) error {
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	f.ended[0] = time.Now()
	for range sizeWriters {
		g.Go(func() error {
			for {
				lo := int(next.Add(sizeBatch)) - sizeBatch
				if lo >= d.keys {
					return nil
				}
				b := d.client.Batch()
				for i := lo; i < min(lo+sizeBatch, d.keys); i++ {
					b.Add(d.state.SetOp(fillKey(i), d.value(i, 0)))
				}
				start := time.Now()
				if _, err := b.Commit(ctx); err != nil {
					return err
				}
				tenth := 10 * lo / d.keys
				f.mu.Lock()
				f.ended[tenth+1], f.longest[tenth] = time.Now(), max(f.longest[tenth], time.Since(start))
				f.mu.Unlock()
			}
		})
	}
	return g.Wait()
}

func (d *dataset) randomRead(ctx context.Context) error {
	_, found, err := d.state.Get(ctx, fillKey(rand.IntN(d.keys)))
	if err == nil && !found {
		return errMissing
	}
	return err
}

// measureSize fills a state. Its first tenth is the fill of a state a tenth as large. Then
// reads of all its keys alternate with reads of a small state.
func (o *checkpointOptions) measureSize(ctx context.Context) error {
	return o.withCluster(ctx, "4", func(f *fleet, client *keel.Client) error {
		large := &dataset{client: client, keys: int(o.big / sizeValueBytes), valueBytes: sizeValueBytes}
		small := &dataset{client: client, keys: 20_000, valueBytes: sizeValueBytes}
		var err error
		if large.state, err = values(ctx, client); err != nil {
			return err
		}
		if small.state, err = keel.DeclareValue(ctx, client.Keyspace("bench", keel.String.Type()), "small", keel.Bytes); err != nil {
			return err
		}
		var fill filling
		load := loadAverage()
		if err := fill.run(ctx, large); err != nil {
			return err
		}
		for i := 0; o.verbose && i < 10; i++ {
			fmt.Printf("tenth %d: %.0f keys/s, longest wait %.0f ms\n", i+1, fill.rate(large.keys, i, i+1), ms(fill.longest[i]))
		}
		first, longest := fill.rate(large.keys, 0, 1), slices.Max(fill.longest[:])
		err = errors.Join(small.putAll(ctx, 0), o.show("size", fmt.Sprintf("fill of %d MB", o.big/1e6), load,
			figure{"first_keys_per_s", first}, figure{"last_three_ratio", fill.rate(large.keys, 7, 10) / first},
			figure{"first_wait_ms", ms(fill.longest[0])}, figure{"wait_ratio", ms(longest) / ms(fill.longest[0])}))
		if err == nil {
			err = o.awaitCompactions(ctx, f)
		}
		if err == nil {
			err = o.compareReads(ctx, large, small)
		}
		return errors.Join(err, o.showPeak("size", f))
	})
}

// compareReads measures with the caches as the fill left them, and again when they are warm.
func (o *checkpointOptions) compareReads(ctx context.Context, large, small *dataset) error {
	if err := o.compareRates(ctx, "size", "first reads against a small state", large.randomRead, small.randomRead); err != nil {
		return err
	}
	if err := large.warm(ctx); err != nil {
		return err
	}
	return o.compareRates(ctx, "size", "later reads against a small state", large.randomRead, small.randomRead)
}

// warm reads a fifth of the keys, which touches nearly every block.
func (d *dataset) warm(ctx context.Context) error {
	const stride = 5
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(sizeWriters)
	for lo := 0; lo < d.keys && ctx.Err() == nil; lo += stride * sizeBatch {
		g.Go(func() error {
			b := d.client.ReadBatch()
			for i := lo; i < min(lo+stride*sizeBatch, d.keys); i += stride {
				d.state.Queue(b, fillKey(i))
			}
			return b.Do(ctx)
		})
	}
	return g.Wait()
}

// awaitCompactions waits until the nodes together use less than half a core.
func (o *checkpointOptions) awaitCompactions(ctx context.Context, f *fleet) error {
	var pids []int
	for _, n := range f.Nodes {
		pids = append(pids, n.Cmd.Process.Pid)
	}
	load, start := loadAverage(), time.Now()
	for used := time.Second; used >= time.Second/2 && time.Since(start) < 5*time.Minute; {
		before := processorTime(pids)
		if err := wait(ctx, time.Second); err != nil {
			return err
		}
		used = processorTime(pids) - before
	}
	return o.show("size", "compactions after the fill", load, figure{"s", time.Since(start).Seconds()})
}

// compareRates measures two kinds of calls in alternating rounds.
func (o *checkpointOptions) compareRates(ctx context.Context, part, of string, call, against func(context.Context) error) error {
	for range o.rounds {
		load := loadAverage()
		base, err := rate(ctx, against)
		if err != nil {
			return err
		}
		got, err := rate(ctx, call)
		if err != nil {
			return err
		}
		if err := o.show(part, of, load, figure{"calls_per_s", got}, figure{"ratio", got / base}); err != nil {
			return err
		}
	}
	return nil
}

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
)

// audience is the readers of a feed whose values begin with the time of their write.
type audience struct {
	stop    context.CancelFunc
	group   *errgroup.Group
	ctx     context.Context
	clients []*keel.Client
	live    int
	changes atomic.Int64

	mu    sync.Mutex
	delay *hdrhistogram.Histogram
}

func stamped() []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, 100), uint64(time.Now().UnixMicro()))[:100]
}

func (o *jobsBench) fedState(ctx context.Context) (*keel.Value[[]byte], error) {
	return keel.DeclareValue(ctx, o.space.WithFeed(keel.Feed{}), "fed", keel.Bytes)
}

// listen returns once all readers have begun.
func (o *jobsBench) listen(ctx context.Context, live int) (*audience, error) {
	const readersPerClient = 50
	a := &audience{live: live, delay: newHistogram()}
	ctx, a.stop = context.WithCancel(ctx)
	a.group, a.ctx = errgroup.WithContext(ctx)
	var state *keel.Value[[]byte]
	for i := range live {
		if i%readersPerClient == 0 {
			client, err := o.open(ctx)
			if err == nil {
				a.clients = append(a.clients, client)
				state, err = keel.OpenValue(ctx, client.Keyspace(jobsKeyspace, keel.String.Type()), "fed", keel.Bytes)
			}
			if err != nil {
				return nil, errors.Join(err, a.close())
			}
		}
		begun, state := make(chan struct{}), state
		a.group.Go(func() error { return a.read(state, sync.OnceFunc(func() { close(begun) })) })
		<-begun
	}
	return a, nil
}

func (a *audience) read(state *keel.Value[[]byte], begun func()) error {
	for page, err := range state.Watch(a.ctx, keel.WatchOptions{}) {
		begun()
		if a.ctx.Err() != nil {
			return nil
		}
		a.mu.Lock()
		now := time.Now().UnixMicro()
		for i := 0; i < len(page.Changes) && err == nil; i++ {
			err = a.delay.RecordValue(now - int64(binary.BigEndian.Uint64(page.Changes[i].Value)))
		}
		a.mu.Unlock()
		if err != nil {
			return err
		}
		a.changes.Add(int64(len(page.Changes)))
	}
	return nil
}

// finish waits until each live reader has all that was written, and returns the p99 delay in ms.
func (a *audience) finish(written int64) (float64, error) {
	want := written * int64(a.live)
	for end := time.Now().Add(maxLatency); a.changes.Load() < want && time.Now().Before(end); {
		if wait(a.ctx, time.Millisecond) != nil {
			break
		}
	}
	err := a.close()
	if got := a.changes.Load(); err == nil && got != want {
		err = fmt.Errorf("the readers got %d changes of %d", got, want)
	}
	return float64(a.delay.ValueAtQuantile(99)) / 1000, err
}

func (a *audience) close() error {
	a.stop()
	err := a.group.Wait()
	for _, client := range a.clients {
		err = errors.Join(err, closeClient(client))
	}
	return err
}

// feed compares writes without a feed to those with one. With a reader, the time ends when it has them all.
func (o *jobsBench) feed(ctx context.Context) error {
	plain, err := keel.DeclareValue(ctx, o.space, "value", keel.Bytes)
	if err != nil {
		return err
	}
	fed, err := o.fedState(ctx)
	if err != nil {
		return err
	}
	rate := func(state *keel.Value[[]byte], per, readers int) func() (float64, error) {
		return func() (float64, error) {
			a, err := o.listen(ctx, readers)
			if err != nil {
				return 0, err
			}
			written, start := int64(0), time.Now()
			_, err = o.pipeline(ctx, per, o.client.Batch, func(b *keel.Batch, key string) {
				b.Add(state.SetOp(key, stamped()))
				written++
			})
			if err != nil {
				return 0, errors.Join(err, a.close())
			}
			_, err = a.finish(written)
			return float64(written) / time.Since(start).Seconds(), err
		}
	}
	return o.forSizes(func(per int, of string) error {
		return o.compare("feed", of, side{"no feed keys/s", rate(plain, per, 0)}, side{"no reader", rate(fed, per, 0)}, side{"one reader", rate(fed, per, 1)})
	})
}

// delays has clients write one key at a time with a gap. It returns the p99 in ms of a write, and of the time until a reader has it.
// If meanwhile is not nil, it starts with the writers.
func (o *jobsBench) delays(ctx context.Context, clients int, gap time.Duration, readers int, meanwhile func() error) (write, read float64, err error) {
	state, err := o.fedState(ctx)
	if err != nil {
		return 0, 0, err
	}
	a, err := o.listen(ctx, readers)
	if err != nil {
		return 0, 0, err
	}
	var mu sync.Mutex
	var writers errgroup.Group
	took, end := newHistogram(), time.Now().Add(o.duration)
	if meanwhile != nil {
		writers.Go(meanwhile)
	}
	for range clients {
		writers.Go(func() (err error) {
			for start := time.Now(); err == nil && start.Before(end); start = time.Now() {
				_, err = state.Set(ctx, strconv.Itoa(rand.IntN(o.keys)), stamped())
				mu.Lock()
				err = errors.Join(err, took.RecordValue(time.Since(start).Microseconds()))
				mu.Unlock()
				if gap > 0 {
					err = errors.Join(err, wait(ctx, time.Until(start.Add(gap))))
				}
			}
			return err
		})
	}
	if err := writers.Wait(); err != nil {
		return 0, 0, errors.Join(err, a.close())
	}
	read, err = a.finish(took.TotalCount())
	return float64(took.ValueAtQuantile(99)) / 1000, read, err
}

func (o *jobsBench) delay(ctx context.Context) error {
	for _, clients := range []int{1, 64} {
		for range o.rounds {
			load := loadAverage()
			write, read, err := o.delays(ctx, clients, 0, 1, nil)
			if err == nil {
				err = o.show("delay", fmt.Sprintf("%d clients", clients), load, figure{"write p99 ms", write}, figure{"until read", read / write})
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// readers compares the delay of live readers alone, beside frozen ones, and beside the same ones
// if they read on. Together they are 1,000.
func (o *jobsBench) readers(ctx context.Context) error {
	live := max(1000-o.frozen, 1)
	beside := func(others int, freeze bool) func() (float64, error) {
		return func() (read float64, err error) {
			f, err := o.readersToFreeze(ctx, others)
			if err == nil {
				_, read, err = o.delays(ctx, 1, 50*time.Millisecond, live, func() error { return f.feed(ctx, freeze) })
			}
			return read, errors.Join(err, f.close())
		}
	}
	return o.compare("readers", fmt.Sprintf("%d readers, 20 writes/s", live), side{"p99 ms", beside(0, false)},
		side{fmt.Sprintf("beside %d frozen", o.frozen), beside(o.frozen, true)},
		side{fmt.Sprintf("beside %d that read on", o.frozen), beside(o.frozen, false)})
}

package mixed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/internal/job"
	"github.com/keelstate/keelstate/jepsen/workload"
)

// patience is longer than any fault and its healing.
const patience = 10 * time.Minute

var errLate = errors.New("the time is over, and no fault is in force")

// crew is the goroutines and clients of a job.
type crew struct {
	env job.Env
	// ctx ends all calls, with the first failure as its cause. working ends before it, and lets everything finish what
	// it has begun.
	ctx, working context.Context
	fail         context.CancelCauseFunc
	stop         context.CancelFunc
	running      sync.WaitGroup
	opened       []*keel.Client
	forks        uint64
}

// begin runs a job's first step.
func (c *crew) begin(ctx context.Context, env job.Env, start func() error) error {
	c.env = env
	c.ctx, c.fail = context.WithCancelCause(context.Background())
	c.working, c.stop = context.WithCancel(c.ctx)
	return c.step(ctx, start)
}

// step runs do, which must end with c.ctx. A failure in the background comes before do's error, which it explains.
func (c *crew) step(ctx context.Context, do func() error) error {
	defer context.AfterFunc(ctx, func() { c.fail(errLate) })()
	err := do()
	switch cause := context.Cause(c.ctx); {
	case cause == nil:
		return err
	case errors.Is(cause, errLate) && err != nil:
		return fmt.Errorf("%w: %w", cause, err)
	default:
		return cause
	}
}

// period is how long so many events take at the job's rate.
func (c *crew) period(events int) time.Duration {
	return time.Duration(float64(events) / c.env.Rate * float64(time.Second))
}

// sourcePeriod is how often each partition of a source gets a record.
func (c *crew) sourcePeriod() time.Duration {
	return max(100*time.Millisecond, c.period(len(partitions)))
}

func (c *crew) spawn(who string, run func() error) {
	c.running.Go(func() {
		if err := run(); err != nil {
			c.fail(fmt.Errorf("%s, at %s: %w", who, time.Now().Format("15:04:05.000"), err))
		}
	})
}

// join lets all goroutines finish.
func (c *crew) join() error {
	c.stop()
	c.running.Wait()
	if c.ctx.Err() != nil {
		return errors.New("a part of the job has not come to its end")
	}
	return nil
}

// Close implements job.Job.
func (c *crew) Close() {
	if c.ctx == nil {
		return
	}
	c.fail(nil)
	c.running.Wait()
	for _, client := range c.opened {
		c.running.Go(func() { _ = client.Close(context.Background()) }) // or its lease ends the session
	}
	c.running.Wait()
}

// fork returns random numbers for one goroutine.
func (c *crew) fork() *rand.Rand {
	c.forks++
	return rand.New(rand.NewPCG(c.env.Seed, c.forks))
}

// open returns a new client. Every second one has connections that break, unless it is given a dialer.
func (c *crew) open(more ...keel.Option) (*keel.Client, error) {
	options := []keel.Option{keel.WithCallTimeout(patience), keel.WithSessionLease(patience),
		keel.WithAttemptTimeout(2 * time.Second), keel.WithLogger(slog.New(slog.DiscardHandler))}
	if len(c.opened)%2 == 1 {
		options = append(options, keel.WithDialer(workload.Flaky(c.fork().Uint64(), 2000)))
	}
	client, err := keel.Open(c.ctx, c.env.Endpoints, append(options, more...)...)
	if err == nil {
		c.opened = append(c.opened, client)
	}
	return client, err
}

func (c *crew) named(name string) string { return c.env.Prefix + "-" + name }

func (c *crew) keyspace(client *keel.Client, name string) *keel.Keyspace {
	return client.Keyspace(c.named(name), keel.String.Type())
}

// declared takes the results of a declaration. Check c.ctx before the state is used.
func declared[T any](c *crew) func(T, error) T {
	return func(state T, err error) T {
		if err != nil {
			c.fail(fmt.Errorf("declaring a state: %w", err))
		}
		return state
	}
}

// dropStates drops the keyed states of all of the job's keyspaces.
func (c *crew) dropStates() error {
	states, err := c.opened[0].States(c.ctx, "")
	for _, d := range states {
		if err == nil && strings.HasPrefix(d.Keyspace, c.named("")) {
			// A repeated request finds it gone.
			if err = c.opened[0].Drop(c.ctx, d.Keyspace, d.Name); errors.Is(err, keel.ErrUndeclared) {
				err = nil
			}
		}
	}
	return err
}

// await repeats a look until it finds no error.
func (c *crew) await(what string, look func() error) (last error) {
	for {
		err := look()
		if err == nil {
			return nil
		}
		if last == nil || c.ctx.Err() == nil {
			last = err
		}
		if pause(c.ctx, 100*time.Millisecond); c.ctx.Err() != nil {
			return fmt.Errorf("waiting until %s: %w", what, last)
		}
	}
}

// counters are named for what they count.
type counters map[string]*atomic.Int64

// awaitMore waits until each of the counters has risen.
func (c *crew) awaitMore(all counters) error {
	before := map[string]int64{}
	for name, n := range all {
		before[name] = n.Load()
	}
	return c.awaitAbove(all, before)
}

func (c *crew) awaitAbove(all counters, floors map[string]int64) error {
	return c.await("the job makes progress", func() error {
		for name, n := range all {
			if n.Load() <= floors[name] {
				return fmt.Errorf("it stands at %d %s", n.Load(), name)
			}
		}
		return nil
	})
}

// turn is a lock that nobody waits for once a context has ended. Make it with a capacity of 1.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errors.New("a call of the job has not returned")
	}
}

func (t turn) give() { <-t }

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

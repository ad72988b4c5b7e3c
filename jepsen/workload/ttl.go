package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/history"
)

// TTL names the workload of expiring values. It is not in Catalogue, because its
// guarantees hold only while a quorum's clocks are right.
const TTL = "ttl"

const (
	timeToLive = 3 * time.Second
	ttlRate    = 200
	// addsPerKey gives each add a bit of its own in the sum.
	addsPerKey = 60
)

// expiring adds to sums with a TTL, so rarely that about one add in ten finds its sum
// expired. A mark counts, in a state without a TTL, that a sum was absent. Each replica
// decides that itself, so a disagreement stays in the replica hashes.
type expiring struct {
	driver
	adds        []atomic.Int64         // by slot
	added       atomic.Pointer[string] // the key of the first acknowledged add
	sums, marks map[*keel.Client]*keel.Reducing[int64]
}

func newExpiring(c Config) *expiring {
	c.Rate = min(c.withDefaults().Rate, ttlRate)
	return &expiring{driver: newDriver(TTL, c), adds: make([]atomic.Int64, 1+int(c.Rate/3))}
}

// Setup declares the states, so that runs without this workload have no TTL.
func (e *expiring) Setup(ctx context.Context, clients []Client, rec *history.Recorder) (err error) {
	if err := e.setupOnProduct(ctx, clients, rec); err != nil {
		return err
	}
	e.sums, e.marks = map[*keel.Client]*keel.Reducing[int64]{}, map[*keel.Client]*keel.Reducing[int64]{}
	for _, c := range clients {
		k := c.product().Keyspace(Keyspace, keel.String.Type())
		if e.marks[c.product()], err = keel.DeclareReducing(ctx, k, "ttl-marks", "sum", keel.Int64); err != nil {
			return err
		}
		k = k.WithTTL(keel.TTL{Duration: timeToLive, CompactionPeriod: cmp.Or(e.cfg.CompactionPeriod, time.Second)})
		if e.sums[c.product()], err = keel.DeclareReducing(ctx, k, "ttl", "sum", keel.Int64); err != nil {
			return err
		}
	}
	return nil
}

// Run works until ctx ends.
func (e *expiring) Run(ctx context.Context, n int) {
	e.loop(ctx, n, func(w *worker) {
		c, slot := w.client.product(), w.rng.IntN(len(e.adds))
		op := history.Op{F: []string{"add", "mark", "read", "read"}[w.rng.IntN(4)]}
		number := e.adds[slot].Load()
		if op.F == "add" {
			number = e.adds[slot].Add(1)
			op.Arg = []int64{1 << (number % addsPerKey), timeToLive.Milliseconds()}
		}
		op.Key = fmt.Sprintf("%s-%d-%d", e.keys.prefix, slot, number/addsPerKey)
		outcome := w.do(ctx, op, op.F != "read", func(ctx context.Context) ([]int64, error) {
			switch op.F {
			case "add":
				_, err := e.sums[c].Add(ctx, op.Key, op.Arg[0])
				return nil, err
			case "mark":
				_, err := c.Batch().Atomic().Require(e.sums[c].IfAbsent(op.Key)).Add(e.marks[c].AddOp(op.Key, 1)).Commit(ctx)
				if errors.Is(err, keel.ErrPrecondition) {
					return yes(false), nil
				}
				return yes(true), err
			}
			sum, _, err := e.sums[c].Get(ctx, op.Key)
			return []int64{sum}, err
		})
		if op.F == "add" && outcome == history.OK {
			e.added.CompareAndSwap(nil, &op.Key)
		}
	}, nil)
}

// Final reads one sum until it has expired, so that even a short run shows an expiry.
func (e *expiring) Final(ctx context.Context) error {
	key := e.added.Load()
	if key == nil {
		return nil
	}
	giveUp := e.rec.Now() + int64(10*timeToLive) // after faults an expiry may be late
	return e.finally(ctx, []string{*key}, func(ctx context.Context, w *worker, key string) history.Outcome {
		var present bool
		outcome := w.do(ctx, history.Op{F: "read", Key: key}, false, func(ctx context.Context) ([]int64, error) {
			sum, found, err := e.sums[w.client.product()].Get(ctx, key)
			present = found
			return []int64{sum}, err
		})
		if present && e.rec.Now() < giveUp {
			return history.Fail
		}
		return outcome
	})
}

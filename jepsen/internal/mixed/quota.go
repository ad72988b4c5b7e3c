package mixed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const (
	// A worker would make about 15 events a second, and its rate admits one.
	rateLimit, addsPerEvent = 100, 100
	// The values that a worker tries to store are four times its cap.
	storedLimit, cappedValues, cappedValueBytes = 64 << 10, 16, 16 << 10
	nonKeyedLimit                               = 4 << 10
)

// quotaFeatures gives the rate a worker of its own, because it delays all writes of a client.
func quotaFeatures(w *sequencer) ([]*feature, error) {
	if w.number == 0 {
		return []*feature{w.limitedRate()}, w.ctx.Err()
	}
	return []*feature{w.cappedState(), w.cappedBroadcast()}, w.ctx.Err()
}

// limit sets the quota of a keyspace. The function checks that it has stayed, and removes it.
func (w *sequencer) limit(name string, limits keel.QuotaAmounts) (remove func(context.Context) error) {
	set := func(ctx context.Context, to keel.QuotaAmounts) error {
		_, err := w.client.SetQuota(ctx, w.named(name), keel.QuotaChange{MutationsPerSecond: &to.MutationsPerSecond,
			StoredBytes: &to.StoredBytes, NonKeyedBytes: &to.NonKeyedBytes})
		return err
	}
	if err := set(w.ctx, limits); err != nil {
		w.fail(fmt.Errorf("setting a quota: %w", err))
	}
	return func(ctx context.Context) error {
		if got, err := w.client.Quotas(ctx, w.named(name)); err != nil || len(got) != 1 || got[0].Limits != limits {
			return cmp.Or(err, fmt.Errorf("the quota was set to %+v, and is %+v", limits, got))
		}
		return set(ctx, keel.QuotaAmounts{})
	}
}

// limitedRate checks that a delayed write applies once, and that writes are delayed at all.
func (w *sequencer) limitedRate() *feature {
	remove := w.limit("rate", keel.QuotaAmounts{MutationsPerSecond: rateLimit})
	sum := declared[*keel.Reducing[int64]](&w.crew)(
		keel.DeclareReducing(w.ctx, w.keyspace(w.client, "rate"), "sum", "sum", keel.Int64))
	position := func(ctx context.Context) (int64, error) {
		n, _, err := sum.Get(ctx, w.name)
		if err == nil && n%addsPerEvent != 0 {
			err = fmt.Errorf("the sum %d has a part of a write", n)
		}
		return n / addsPerEvent, err
	}
	var sent []time.Time
	apply := func(ctx context.Context, n int64) error {
		sent = append(sent, time.Now())
		if _, err := sum.AddAll(ctx, w.name, slices.Repeat([]int64{1}, addsPerEvent)...); err != nil {
			return err
		}
		// Each node that leads has the rate, a second of it saved up, and one write on credit.
		nodes := len(w.env.Endpoints)
		sent = sent[max(0, len(sent)-8*nodes):]
		if took := time.Since(sent[0]); float64(len(sent)) > float64(nodes)*(took.Seconds()+2) {
			return fmt.Errorf("%d mutations were admitted in %v, with a limit of %d a second",
				len(sent)*addsPerEvent, took, rateLimit)
		}
		if got, err := position(ctx); err != nil || got != n {
			return cmp.Or(err, fmt.Errorf("the sum has %d writes", got))
		}
		return nil
	}
	return &feature{name: "the rate limit", apply: apply, position: position, finish: remove}
}

// noise returns bytes that follow from a number, and do not compress.
func noise(seed int64, size int) []byte {
	r, b := rand.NewPCG(uint64(seed), 0), make([]byte, size)
	for i := range b {
		b[i] = byte(r.Uint64())
	}
	return b
}

// cappedState writes until the cap refuses it, removes everything, and writes again when the cap has lifted.
func (w *sequencer) cappedState() *feature {
	remove := w.limit("cap", keel.QuotaAmounts{StoredBytes: storedLimit})
	values := declared[*keel.Value[[]byte]](&w.crew)(
		keel.DeclareValue(w.ctx, w.keyspace(w.client, "cap"), "values", keel.Bytes))
	var refused, lifted atomic.Bool
	apply := func(ctx context.Context, n int64) error {
		key, value := fmt.Sprint(n%cappedValues), noise(n, cappedValueBytes)
		_, failed := values.Set(ctx, key, value)
		var refusal *keel.Error
		if failed != nil && (!errors.Is(failed, keel.ErrQuota) || !errors.As(failed, &refusal)) {
			return failed
		}
		got, _, err := values.Get(ctx, key)
		switch stored := bytes.Equal(got, value); {
		case err != nil:
			return err
		case failed == nil && !stored:
			return errors.New("an accepted value is not stored")
		case failed == nil:
			lifted.Store(refused.Load())
			return nil
		case stored && refusal.Outcome == keel.OutcomeNotApplied:
			return errors.New("a refused value is stored")
		}
		refused.Store(true)
		b := w.client.Batch()
		for i := range cappedValues {
			b.Add(values.ClearOp(fmt.Sprint(i)))
		}
		_, err = b.Commit(ctx)
		pause(ctx, 300*time.Millisecond)
		return err
	}
	return &feature{name: "the cap on stored bytes", apply: apply, finish: remove, enough: func() error {
		if !lifted.Load() {
			return fmt.Errorf("it has not lifted; it has refused a write: %v", refused.Load())
		}
		return nil
	}}
}

// cappedBroadcast writes a value that fits and one that does not. This limit is exact.
func (w *sequencer) cappedBroadcast() *feature {
	remove := w.limit("broadcast", keel.QuotaAmounts{NonKeyedBytes: nonKeyedLimit})
	state := keel.NewBroadcast(w.client, w.named("broadcast"), keel.Int64, keel.Bytes)
	return &feature{name: "the cap on broadcast state", apply: func(ctx context.Context, n int64) error {
		pause(ctx, 200*time.Millisecond) // every node applies these writes
		value := noise(n, nonKeyedLimit/4)
		if _, err := state.Put(ctx, 0, value); err != nil {
			return err
		}
		if _, err := state.Put(ctx, 1, make([]byte, nonKeyedLimit)); !errors.Is(err, keel.ErrQuota) {
			return cmp.Or(err, errors.New("a value above the cap is accepted"))
		}
		got, _, err := state.Entries(ctx, keel.Linearizable())
		if err == nil && (len(got) != 1 || !bytes.Equal(got[0].Value, value)) {
			err = fmt.Errorf("its %d entries are not the one that was accepted last", len(got))
		}
		return err
	}, finish: func(ctx context.Context) error {
		_, err := state.Drop(ctx)
		return errors.Join(err, remove(ctx))
	}}
}

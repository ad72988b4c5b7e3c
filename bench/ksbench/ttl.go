package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

func ttlCommand() *cobra.Command {
	o := &loadOptions{warmup: 200 * time.Millisecond, maxOps: 5_000_000, keys: 100_000, per: 100, valueBytes: 100}
	var rounds int
	cmd := &cobra.Command{Use: "ttl", Short: "Compare writes with and without a TTL, for each kind of state", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			t, err := newClientTarget(cmd.Context(), &o.common, o.valueBytes)
			if err != nil {
				return err
			}
			for _, kind := range []keel.Kind{keel.KindValue, keel.KindList, keel.KindMap, keel.KindReducing, keel.KindAggregating} {
				if err == nil {
					err = o.compareTTL(cmd.Context(), t, kind, rounds)
				}
			}
			return errors.Join(err, t.close())
		}}
	o.register(cmd)
	cmd.Flags().DurationVar(&o.seconds, "time", time.Second, "how long each measurement takes")
	cmd.Flags().IntVar(&rounds, "rounds", 5, "pairs of measurements for each kind and work")
	return cmd
}

// kindTarget writes to a state of any kind.
type kindTarget struct {
	*clientTarget
	op func(key string) keel.Mutation
}

func (t kindTarget) write(ctx context.Context, key string) error { return t.batch(ctx, []string{key}) }

func (t kindTarget) batch(ctx context.Context, keys []string) error {
	b := t.client.Batch()
	for _, key := range keys {
		b.Add(t.op(key))
	}
	_, err := b.Commit(ctx)
	return err
}

func declareKind(ctx context.Context, k *keel.Keyspace, name string, kind keel.Kind, value []byte) (func(string) keel.Mutation, error) {
	switch kind {
	case keel.KindValue:
		s, err := keel.DeclareValue(ctx, k, name, keel.Bytes)
		return func(key string) keel.Mutation { return s.SetOp(key, value) }, err
	case keel.KindList:
		s, err := keel.DeclareList(ctx, k, name, keel.Bytes)
		return func(key string) keel.Mutation { return s.AddOp(key, value) }, err
	case keel.KindMap:
		s, err := keel.DeclareMap(ctx, k, name, keel.Int64, keel.Bytes)
		return func(key string) keel.Mutation { return s.PutOp(key, rand.Int64N(16), value) }, err
	case keel.KindReducing:
		s, err := keel.DeclareReducing(ctx, k, name, "sum", keel.Int64)
		return func(key string) keel.Mutation { return s.AddOp(key, 1) }, err
	}
	s, err := keel.DeclareAggregating(ctx, k, name, "mean", keel.Int64, keel.Float64)
	return func(key string) keel.Mutation { return s.AddOp(key, 1) }, err
}

// compareTTL measures two states that differ only in their TTL, in alternating order.
func (o *loadOptions) compareTTL(ctx context.Context, t *clientTarget, kind keel.Kind, rounds int) error {
	const keyspace, clients = "bench-ttl", 64
	keys, err := newKeyring(t, o.keys)
	if err != nil {
		return err
	}
	plain := t.client.Keyspace(keyspace, keel.String.Type())
	targets := [2]kindTarget{{clientTarget: t}, {clientTarget: t}}
	for i, k := range []*keel.Keyspace{plain, plain.WithTTL(keel.TTL{Duration: time.Hour})} {
		if targets[i].op, err = declareKind(ctx, k, strconv.Itoa(i), kind, make([]byte, o.valueBytes)); err != nil {
			return err
		}
	}
	for _, work := range []string{"write", "batch"} {
		for round := range rounds {
			var rates [2]float64
			for _, i := range []int{round % 2, 1 - round%2} {
				r, err := o.measure(ctx, targets[i], keys, work, clients)
				if err != nil {
					return err
				}
				if rates[i] = r.KeysPerSecond; r.Errors > 0 || r.Calls == 0 {
					return fmt.Errorf("%d calls succeeded and %d failed: %s", r.Calls, r.Errors, r.FirstError)
				}
			}
			if err := o.show("ttl", string(kind)+" "+work, loadAverage(), figure{"keys/s without", rates[0]}, figure{"ratio", rates[1] / rates[0]}); err != nil {
				return err
			}
		}
	}
	return errors.Join(t.client.Drop(ctx, keyspace, "0"), t.client.Drop(ctx, keyspace, "1"))
}

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const idleStates = 1000

// measureIdleStates compares writes to two clusters, one of which has many other states
// with a few keys each.
func (o *checkpointOptions) measureIdleStates(ctx context.Context) error {
	writer := func(client *keel.Client) (func(context.Context) error, error) {
		state, err := values(ctx, client)
		value := make([]byte, sizeValueBytes)
		return func(ctx context.Context) error {
			b := client.Batch()
			for range sizeBatch {
				b.Add(state.SetOp(fillKey(rand.IntN(1_000_000)), value))
			}
			_, err := b.Commit(ctx)
			return err
		}, err
	}
	var rates [2]float64
	for range o.rounds {
		load := loadAverage()
		for i, states := range []int{0, idleStates} {
			err := o.withCluster(ctx, o.shards, func(f *fleet, client *keel.Client) error {
				write, err := writer(client)
				if err = errors.Join(err, declareIdle(ctx, client, states)); err == nil {
					err = f.compact(ctx, client) // a state is idle once every replica has flushed it
				}
				if err == nil {
					_, err = rate(ctx, write) // to warm up
				}
				if err == nil {
					rates[i], err = rate(ctx, write)
				}
				if err == nil && states > 0 {
					err = o.showPeak("states", f)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		of := fmt.Sprintf("batches beside %d states, %s shards", idleStates, o.shards)
		if err := o.show("states", of, load, figure{"calls_per_s", rates[1]}, figure{"ratio", rates[1] / rates[0]}); err != nil {
			return err
		}
	}
	return nil
}

func declareIdle(ctx context.Context, client *keel.Client, count int) error {
	const keysEach, statesPerBatch = 16, 50
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	b := client.Batch()
	for i := range count {
		state, err := keel.DeclareValue(ctx, client.Keyspace("idle", keel.String.Type()), fmt.Sprint("s", i), keel.Int64)
		if err != nil {
			return err
		}
		for key := range keysEach {
			b.Add(state.SetOp(fillKey(key), 1))
		}
		if (i+1)%statesPerBatch == 0 || i+1 == count {
			if _, err := b.Commit(ctx); err != nil {
				return err
			}
			b = client.Batch()
		}
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
)

const (
	youngChanges = 10_000
	// A state ages in steps of stepChanges, each followed by a read. The cost at an age is
	// the median of probeSteps steps.
	stepChanges = 100
	probeSteps  = 51
	liveEntries = 100
)

// ageing is a state whose live set stays the same size.
type ageing struct {
	// change makes the changes numbered from one on, stepChanges of them.
	change func(ctx context.Context, from int64) error
	// read reads what is live and returns how much that is.
	read func(ctx context.Context) (int, error)
	live int
}

type ageingCase struct {
	name string
	open func(context.Context, *keel.Client, *keel.Keyspace) (ageing, error)
}

var ageingCases = []ageingCase{
	{"value", ageingValue}, {"reducing", ageingReducing}, {"aggregating", ageingAggregating},
	{"list, 100 elements", ageingList(100)}, {"list, 200 elements", ageingList(200)},
	{"map as a queue", ageingMap(1, func(i int64) int64 { return i })},
	{"map, random keys", ageingMap(liveEntries, func(i int64) int64 { return i * 0x5851f42d4c957f2d })},
	{"join", ageingJoin},
}

func count[T any](all iter.Seq2[T, error]) (n int, err error) {
	for _, err := range all {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// sliding makes each change add one entry, and remove the one that was added live changes before.
func sliding(c *keel.Client, live int64, add, remove func(i int64) keel.Mutation) func(context.Context, int64) error {
	return func(ctx context.Context, from int64) error {
		b := c.Batch()
		for i := from; i < from+stepChanges; i++ {
			b.Add(add(i), remove(i-live))
		}
		_, err := b.Commit(ctx)
		return err
	}
}

type scanned interface {
	ClearOp(key any) keel.Mutation
	Scan(ctx context.Context, o keel.ScanOptions) iter.Seq2[keel.ScanItem, error]
}

// ageingKeys is for a state with one value per key, which is read by a scan.
func ageingKeys(c *keel.Client, s scanned, add func(key string) keel.Mutation) ageing {
	key := func(i int64) string { return strconv.FormatInt(i, 10) }
	return ageing{
		live:   liveEntries,
		change: sliding(c, liveEntries, func(i int64) keel.Mutation { return add(key(i)) }, func(i int64) keel.Mutation { return s.ClearOp(key(i)) }),
		read:   func(ctx context.Context) (int, error) { return count(s.Scan(ctx, keel.ScanOptions{})) },
	}
}

func ageingValue(ctx context.Context, c *keel.Client, k *keel.Keyspace) (ageing, error) {
	s, err := keel.DeclareValue(ctx, k, "state", keel.Int64)
	return ageingKeys(c, s, func(key string) keel.Mutation { return s.SetOp(key, 1) }), err
}

func ageingReducing(ctx context.Context, c *keel.Client, k *keel.Keyspace) (ageing, error) {
	s, err := keel.DeclareReducing(ctx, k, "state", "sum", keel.Int64)
	return ageingKeys(c, s, func(key string) keel.Mutation { return s.AddOp(key, 1) }), err
}

func ageingAggregating(ctx context.Context, c *keel.Client, k *keel.Keyspace) (ageing, error) {
	s, err := keel.DeclareAggregating(ctx, k, "state", "mean", keel.Int64, keel.Float64)
	return ageingKeys(c, s, func(key string) keel.Mutation { return s.AddOp(key, 1) }), err
}

// ageingList replaces the whole list in each step.
func ageingList(elements int) func(context.Context, *keel.Client, *keel.Keyspace) (ageing, error) {
	return func(ctx context.Context, _ *keel.Client, k *keel.Keyspace) (ageing, error) {
		s, err := keel.DeclareList(ctx, k, "state", keel.Int64)
		return ageing{
			live: elements,
			change: func(ctx context.Context, _ int64) error {
				_, err := s.Update(ctx, "k", make([]int64, elements)...)
				return err
			},
			read: func(ctx context.Context) (int, error) { return count(s.All(ctx, "k")) },
		}, err
	}
}

func ageingMap(live int, userKey func(int64) int64) func(context.Context, *keel.Client, *keel.Keyspace) (ageing, error) {
	return func(ctx context.Context, c *keel.Client, k *keel.Keyspace) (ageing, error) {
		s, err := keel.DeclareMap(ctx, k, "state", keel.Int64, keel.Int64)
		return ageing{
			live: live,
			change: sliding(c, int64(live), func(i int64) keel.Mutation { return s.PutOp("k", userKey(i), i) },
				func(i int64) keel.Mutation { return s.RemoveOp("k", userKey(i)) }),
			read: func(ctx context.Context) (int, error) { return count(s.Entries(ctx, "k")) },
		}, err
	}
}

// ageingJoin adds and retracts left records of one key. Its read adds and retracts a right one.
func ageingJoin(ctx context.Context, _ *keel.Client, k *keel.Keyspace) (ageing, error) {
	s, err := keel.DeclareJoin(ctx, k, "state", keel.InnerJoin, keel.Int64, keel.Int64)
	if err != nil {
		return ageing{}, err
	}
	rows := 0
	joiner := s.Joiner(keel.JoinOptions{}, func(keel.JoinRow[int64, int64]) error {
		rows++
		return nil
	})
	return ageing{
		live: liveEntries,
		change: func(ctx context.Context, from int64) (err error) {
			for i := from; i < from+stepChanges; i++ {
				err = errors.Join(err, joiner.Add(ctx, s.Left("k", i)), joiner.Add(ctx, s.Left("k", i-liveEntries).Retraction()))
			}
			return errors.Join(err, joiner.Flush(ctx))
		},
		read: func(ctx context.Context) (int, error) {
			rows = 0
			err := errors.Join(joiner.Add(ctx, s.Right("k", 0)), joiner.Add(ctx, s.Right("k", 0).Retraction()), joiner.Flush(ctx))
			return rows / 2, err
		},
	}, nil
}

// costs are the times of a step's write and of its read.
type costs struct{ write, read []time.Duration }

func (c *costs) step(ctx context.Context, a ageing, from int64, read bool) error {
	start := time.Now()
	if err := a.change(ctx, from); err != nil || !read {
		return err
	}
	changed := time.Now()
	n, err := a.read(ctx)
	if err == nil && n != a.live {
		err = fmt.Errorf("%d entries are live after %d changes, not %d", n, from+stepChanges, a.live)
	}
	c.write, c.read = append(c.write, changed.Sub(start)), append(c.read, time.Since(changed))
	return err
}

func medianMs(times []time.Duration) float64 {
	return ms(slices.Sorted(slices.Values(times))[len(times)/2])
}

// age makes changes, and reads after every tenth step.
func age(ctx context.Context, a ageing, changes int64) (err error) {
	var unused costs
	for from := int64(0); from < changes && err == nil; from += stepChanges {
		err = unused.step(ctx, a, from, from%(10*stepChanges) == 0)
	}
	return err
}

// measureAgeing compares, step by step in turn, an old state with a young one.
func (o *checkpointOptions) measureAgeing(ctx context.Context) error {
	return o.withCluster(ctx, "4", func(f *fleet, client *keel.Client) error {
		old := make([]ageing, len(ageingCases))
		var all errgroup.Group
		for i, c := range ageingCases {
			all.Go(func() (err error) {
				if old[i], err = c.open(ctx, client, client.Keyspace(fmt.Sprint("old", i), keel.String.Type())); err != nil {
					return err
				}
				return age(ctx, old[i], int64(o.keys))
			})
		}
		if err := all.Wait(); err != nil {
			return err
		}
		for i, c := range ageingCases {
			for round := range o.rounds {
				young, err := c.open(ctx, client, client.Keyspace(fmt.Sprint("young", i, "-", round), keel.String.Type()))
				if err == nil {
					err = o.compareAges(ctx, c.name, loadAverage(), young, old[i], int64(o.keys+round*probeSteps*stepChanges))
				}
				if err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
			}
		}
		return o.showPeak("ageing", f)
	})
}

func (o *checkpointOptions) compareAges(ctx context.Context, name, load string, young, old ageing, oldChanges int64) error {
	var y, a costs
	err := age(ctx, young, youngChanges)
	for from := int64(0); from < probeSteps*stepChanges && err == nil; from += stepChanges {
		err = errors.Join(y.step(ctx, young, youngChanges+from, true), a.step(ctx, old, oldChanges+from, true))
	}
	if err != nil {
		return err
	}
	return o.show("ageing", name, load,
		figure{"young_write_ms", medianMs(y.write)}, figure{"write_ratio", medianMs(a.write) / medianMs(y.write)},
		figure{"young_read_ms", medianMs(y.read)}, figure{"read_ratio", medianMs(a.read) / medianMs(y.read)})
}

package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/keygroup"
)

// startDivided is start for a log that is divided into three partitions by key group. A record's
// offset is also its event time. Only the first workers of the job declare the partitions.
func (l *logging) startDivided(c *keel.Client, o *keel.Owner, declare bool, end func() int64) {
	all, err := c.Share(l.ctx, 0, 1)
	stopOn(l.t, err)
	for p := range 3 {
		name, groups := fmt.Sprint(p), keygroup.RangeOf(p, all.Len(), 3)
		if !groups.Overlaps(o.KeyGroups()) {
			continue
		}
		if declare {
			stopOn(l.t, o.DeclarePartitions(l.ctx, map[string]keel.KeyGroups{name: groups}))
		}
		from, err := o.Offset(name)
		stopOn(l.t, err)
		for offset, end := int64(from), end(); offset < end; {
			b := o.Batch()
			for stop := min(offset+20, end); offset < stop; offset++ {
				key := keyOf(offset)
				b.Record(name, uint64(offset))
				if o.Owns(key) && groups.Contains(keygroup.GroupOf(keygroup.HashCodeOf(key), all.Len())) {
					b.Record(name, uint64(offset), l.list.AddOp(key, offset),
						l.timers.SetOp(key, time.UnixMilli(offset)))
				}
			}
			b.Watermark(name, time.UnixMilli(offset)).Start(l.ctx)
		}
	}
}

func TestADividedSourceAppliesOnceThroughTakeoversReshapingAndARollback(t *testing.T) {
	t.Parallel()
	r := newRescaling(t, cluster.Options{Nodes: 1, Shards: 2})
	r.stopLoad()
	c, rnd := r.Client(), rand.New(rand.NewPCG(1, 2))
	l := newLogging(t, c)
	finish := func(workers int, end int64) []keel.Partition {
		for worker := range workers {
			o := l.acquire(worker, workers)
			l.startDivided(c, o, false, func() int64 { return end })
			r.must(o.Flush(l.ctx))
		}
		l.cursor, l.copied = "", map[string][]int64{}
		l.want(keel.FromOldest, end)
		partitions, err := l.job.Partitions(l.ctx, keel.KeyGroups{})
		watermark, bad := l.job.Watermark(l.ctx)
		r.must(errors.Join(err, bad))
		if len(partitions) != 3 || partitions[1].Offset != uint64(end) || watermark.UnixMilli() != end {
			t.Fatalf("at %d the job has %+v and the watermark %v", end, partitions, watermark)
		}
		return partitions
	}
	for round, workers := range []int{3, 1, 5, 2, 4} { // each is replaced with batches on their way
		for worker := range workers {
			l.startDivided(c, l.acquire(worker, workers), round == 0,
				func() int64 { return rnd.Int64N(60 * int64(round+1)) })
		}
		if round == 2 {
			r.merge(r.split(1), 2)
		}
	}
	before := finish(2, 300)
	number := cluster.Checkpoint(t, l.ctx, r.client)
	finish(1, 350)
	r.must(l.acquire(0, 1).ForgetPartitions(l.ctx, "1"))
	cluster.RollBack(t, l.ctx, r.client, number)
	r.Restart(0)
	if after, err := l.acquire(0, 1).Partitions(); err != nil || !reflect.DeepEqual(after, before) {
		t.Fatalf("after the rollback the job has %+v, want %+v: %v", after, before, err)
	}
	finish(5, 400)
}

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

const sourceKeys = 23

// logging is a job that appends each record's offset to the list of its key, and sets a timer for
// it. Its reader keeps a copy of the lists from their feed.
type logging struct {
	t      *testing.T
	ctx    context.Context
	job    *keel.Job
	list   *keel.List[int64]
	timers *keel.EventTimers

	copied map[string][]int64
	cursor string
}

func newLogging(t *testing.T, c *keel.Client) *logging {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	l, k := &logging{t: t, ctx: ctx, copied: map[string][]int64{}}, c.Keyspace("jobs", keel.String.Type())
	var errs [3]error
	l.job, errs[0] = keel.DeclareJob(ctx, k, "logger")
	l.list, errs[1] = keel.DeclareList(ctx, k.WithFeed(keel.Feed{}), "offsets", keel.Int64)
	l.timers, errs[2] = keel.DeclareEventTimers(ctx, k, "timers")
	stopOn(t, errors.Join(errs[:]...))
	return l
}

func keyOf(offset int64) string { return fmt.Sprint("k", offset*offset%sourceKeys) }

func (l *logging) acquire(worker, workers int) *keel.Owner {
	l.t.Helper()
	o, err := l.job.AcquireShare(l.ctx, worker, workers)
	stopOn(l.t, err)
	return o
}

// start sends the records from the owner's offset up to end, and returns the wait for them.
func (l *logging) start(o *keel.Owner, end int64) func() error {
	from, err := o.Offset("log")
	stopOn(l.t, err)
	var open []*keel.Pending
	for offset := int64(from); offset < end; {
		b := o.Batch()
		for stop := min(offset+1+offset%9, end); offset < stop; offset++ {
			if b.Record("log", uint64(offset)); o.Owns(keyOf(offset)) {
				b.Record("log", uint64(offset), l.list.AddOp(keyOf(offset), offset), l.timers.SetOp(keyOf(offset), time.UnixMilli(offset)))
			}
		}
		open = append(open, b.Start(l.ctx))
	}
	return func() (first error) {
		for _, p := range open {
			if _, err := p.Wait(l.ctx); first == nil {
				first = err
			}
		}
		return first
	}
}

// follow brings the copy up to date.
func (l *logging) follow(start keel.FeedStart) error {
	for page, err := range l.list.Watch(l.ctx, keel.WatchOptions{Cursor: l.cursor, Start: start}) {
		if err != nil {
			return err
		}
		for _, c := range page.Changes {
			if c.Op != keel.ChangeAppend {
				return fmt.Errorf("unexpected: %+v", c)
			}
			l.copied[c.Key.(string)] = append(l.copied[c.Key.(string)], c.Value)
		}
		if l.cursor = page.Cursor(); page.CaughtUp {
			break
		}
	}
	return nil
}

// want compares the lists, their copy and the timers with the records up to end.
func (l *logging) want(start keel.FeedStart, end int64) {
	l.t.Helper()
	want, got := map[string][]int64{}, map[string][]int64{}
	for offset := range end {
		want[keyOf(offset)] = append(want[keyOf(offset)], offset)
	}
	for row, err := range l.list.Rows(l.ctx, keel.ScanOptions{}) {
		stopOn(l.t, err)
		got[row.Key.(string)] = append(got[row.Key.(string)], row.Value)
	}
	stopOn(l.t, l.follow(start))
	if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(l.copied, want) {
		l.t.Fatalf("the lists are\n%v, their copy is\n%v, want\n%v", got, l.copied, want)
	}
	timers := int64(0)
	for timer, err := range l.timers.Scan(l.ctx, keel.ScanOptions{}) {
		if timers++; err != nil || timer.Key != keyOf(timer.Time.UnixMilli()) {
			l.t.Fatalf("%+v: %v", timer, err)
		}
	}
	if timers != end {
		l.t.Fatalf("there are %d timers for %d records", timers, end)
	}
}

// fire consumes the timers and returns how many there were.
func (l *logging) fire(o *keel.Owner) (fired int) {
	for {
		due, err := l.timers.Due(l.ctx, o.KeyGroups(), time.UnixMilli(1<<40), 40)
		if stopOn(l.t, err); len(due) == 0 {
			return fired
		}
		b := o.Batch()
		for _, timer := range due {
			b.Add(l.timers.ConsumeOp(timer))
		}
		_, err = b.Commit(l.ctx)
		stopOn(l.t, err)
		fired += len(due)
	}
}

// Workers are replaced with batches on their way, while requests are divided and answers lost.
func TestEveryRecordAppliesOnceAcrossSplitsAndMerges(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			_, c := newShifting(t, seed, 12+5*int(seed))
			l, rnd := newLogging(t, c), rand.New(rand.NewPCG(seed, 2))
			const end = 400
			var replaced []*keel.Owner
			for reached := int64(80); reached <= end; reached += 80 {
				workers, waits := 1+rnd.IntN(3), []func() error{}
				var owners []*keel.Owner
				for worker := range workers {
					owners = append(owners, l.acquire(worker, workers))
				}
				for _, o := range replaced {
					if err := errors.Join(l.start(o, end)(), o.Flush(l.ctx)); !errors.Is(err, keel.ErrFenced) {
						t.Fatalf("a replaced worker got %v", err)
					}
				}
				for _, o := range owners {
					waits = append(waits, l.start(o, reached-int64(rnd.IntN(60))))
				}
				stopOn(t, l.follow(keel.FromOldest))
				for _, wait := range waits[rnd.IntN(workers):] {
					stopOn(t, wait())
				}
				replaced = owners
			}
			last := l.acquire(0, 1)
			stopOn(t, l.start(last, end)())
			l.want(keel.FromOldest, end)
			if fired := l.fire(last); fired != end {
				t.Errorf("%d timers fired", fired)
			}
		})
	}
}

func wantError(t *testing.T, err error, conditions ...error) {
	t.Helper()
	for _, c := range conditions {
		if !errors.Is(err, c) {
			t.Fatalf("got %v, want %v", err, c)
		}
	}
}

func TestJobsFollowTheCluster(t *testing.T) {
	for _, engine := range []string{"mem", "rocks"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			r := newRescaling(t, cluster.Options{Engine: engine, Shards: 2})
			r.stopLoad()
			l := newLogging(t, r.Client())
			old := l.acquire(0, 1)
			r.must(l.start(old, 50)())
			o := l.acquire(0, 1)

			live := newLogging(t, r.Client()) // reads from any replica throughout
			live.ctx = keel.ReadAtMostStale(live.ctx, time.Second)
			followed := make(chan error, 1)
			go func() {
				var err error
				for n := 0; err == nil && n < 400; n = len(slices.Concat(slices.Collect(maps.Values(live.copied))...)) {
					err = live.follow(keel.FromOldest)
					time.Sleep(5 * time.Millisecond)
				}
				followed <- err
			}()
			wait := l.start(o, 150)
			child := r.split(1)
			r.must(wait())
			wantError(t, l.start(old, 200)(), keel.ErrFenced)
			l.want(keel.FromContent, 150)
			wait = l.start(o, 300)
			r.merge(child, 2)
			r.must(wait())
			r.do(node.RescaleRequest{Kind: "move", Shard: 1, From: base.NodeID("n1"), Node: r.addNode()})
			for i := range 3 {
				r.Restart(i)
			}
			r.must(errors.Join(l.start(o, 400)(), o.Flush(l.ctx), <-followed))
			l.want(keel.FromContent, 400)
			live.ctx = l.ctx
			live.want(keel.FromOldest, 400)

			number := cluster.Checkpoint(t, l.ctx, r.client)
			r.must(l.start(o, 500)())
			if fired := l.fire(o); fired != 500 {
				t.Fatalf("%d timers fired", fired)
			}
			r.Nodes().Eventually("the replicas agree", r.compareReplicas)
			cluster.RollBack(t, l.ctx, r.client, number)
			wantError(t, l.start(o, 600)(), keel.ErrFenced, keel.ErrIncarnation)
			wantError(t, o.Reload(l.ctx), keel.ErrFenced)
			wantError(t, l.follow(0), keel.ErrCursorExpired)
			l.startOver(400, 450)

			cluster.Checkpoint(t, l.ctx, r.client)
			topology, err := r.node().Topology(l.ctx, 0)
			r.must(err)
			restored := newLogging(t, cluster.New(t, cluster.Options{Nodes: 1, Shards: 3, Engine: engine, Beside: r.Cluster, Restore: string(topology.Cluster) + "/latest"}).Client())
			restored.cursor = l.cursor
			if err := restored.follow(0); !errors.Is(err, keel.ErrInvalid) || !strings.Contains(err.Error(), "another cluster") {
				t.Errorf("the old cluster's cursor: %v", err)
			}
			restored.startOver(450, 520)
		})
	}
}

// startOver checks a job that went back to an offset, and continues it.
func (l *logging) startOver(offset uint64, end int64) {
	l.t.Helper()
	owners, err := l.job.Owners(l.ctx, keel.KeyGroups{})
	if err != nil || len(owners) == 0 || slices.ContainsFunc(owners, func(g keel.GroupOwner) bool { return !g.Fenced }) {
		l.t.Fatalf("the owners are %+v: %v", owners, err)
	}
	o := l.acquire(0, 1)
	if got, err := o.Offset("log"); got != offset || err != nil {
		l.t.Fatalf("the job continues at %d, not %d: %v", got, offset, err)
	}
	l.cursor, l.copied = "", map[string][]int64{}
	stopOn(l.t, errors.Join(l.start(o, end)(), o.Flush(l.ctx)))
	l.want(keel.FromOldest, end)
}

// A checkpoint from before the feed leaves the shards without it. Their first writes must be in it.
func TestAFeedHasTheWritesAfterARollbackToBeforeIt(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	k := c.Client()
	_, err := keel.DeclareList(t.Context(), k.Keyspace("jobs", keel.String.Type()), "offsets", keel.Int64)
	stopOn(t, err)
	plain := func(c *keel.Client, end int64) {
		list, err := keel.OpenList(t.Context(), c.Keyspace("jobs", keel.String.Type()), "offsets", keel.Int64)
		stopOn(t, err)
		b := c.Batch()
		for offset := range end {
			b.Add(list.AddOp(keyOf(offset), offset))
		}
		_, err = b.Commit(t.Context())
		stopOn(t, err)
	}
	plain(k, 10)
	number := cluster.Checkpoint(t, t.Context(), k)
	l := newLogging(t, k)
	cluster.RollBack(t, t.Context(), k, number)
	plain(c.Client(), 30)
	stopOn(t, l.follow(keel.FromOldest))
	if n := len(slices.Concat(slices.Collect(maps.Values(l.copied))...)); n != 30 {
		t.Errorf("the feed has %d changes", n)
	}
}

func TestProcessingTimersFireOnAnIdleClusterAfterAFailover(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Shards: 2})
	k := c.Client()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	timers, err := keel.DeclareProcessingTimers(ctx, k.Keyspace("jobs", keel.String.Type()), "reminders")
	stopOn(t, err)
	at := time.Now().Add(1200 * time.Millisecond)
	_, err = k.Batch().Add(timers.SetOp("a", at), timers.SetOp("b", at.Add(time.Hour))).Commit(ctx)
	stopOn(t, err)
	topology, err := k.Topology(ctx)
	stopOn(t, err)
	c.Stop(max(slices.Index([]string{"n1", "n2", "n3"}, topology.GetShards()[0].GetLeaderHint()), 0))
	due, err := timers.Due(ctx, keel.KeyGroups{}, 10)
	// A shard's clock may be ahead of the wall clock by less than a second.
	if err != nil || len(due) != 1 || due[0].Key != "a" || time.Until(at) >= time.Second {
		t.Fatalf("%v early: %+v, %v", time.Until(at), due, err)
	}
	_, err = k.Batch().Add(timers.ConsumeOp(due[0])).Commit(ctx)
	stopOn(t, err)
}

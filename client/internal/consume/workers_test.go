package consume_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
)

func (k *kit) rescale(req node.RescaleRequest) (plan *node.RescalePlan) {
	n := k.Nodes().Node(0)
	k.Nodes().Eventually("the "+req.Kind+" starts", func() (err error) {
		plan, err = n.Rescale(k.t.Context(), req)
		return err
	})
	k.await("it ends", meta.PhaseDone, func() any { return must(n.Operations(k.t.Context()))[plan.Operation-1].Phase })
	return plan
}

// Each key is in all partitions, as after they were added or with two partitioners.
func TestKeysInSeveralPartitionsStayExactThroughTakeoversAndRescaling(t *testing.T) {
	k, ctx := newKit(t, 2, cluster.Options{}), t.Context()
	list := must(keel.DeclareList(ctx, k.space, "list", keel.Int64))
	count, counting := k.counting(), k.onRecord
	k.onRecord = func(ctx context.Context, e event) error {
		if e.n%2 == 0 {
			return counting(ctx, e)
		}
		last := append(must(list.Last(ctx, e.key, 1)), 0)[0]
		_, err := list.Add(ctx, e.key, last+1)
		return err
	}
	perKey := 0
	produce := func(partitions int) {
		for p := range partitions {
			for n := range int64(200) {
				k.produce(p, event{fmt.Sprint(n % 20), n})
			}
			perKey += 10
		}
	}
	produce(2)
	a, b := k.run(0), k.run(1)
	split := k.rescale(node.RescaleRequest{Kind: meta.OperationSplit, Shard: 1})
	produce(3)
	c := k.run(1, 2) // b does not learn that it has lost its partition
	k.awaitEnd()
	produce(3)
	k.rescale(node.RescaleRequest{Kind: meta.OperationMerge, Shard: split.Shards[1], Other: 2})
	produce(3)
	b.stop()
	a.assign <- []int32{2}
	c.assign <- []int32{0, 1}
	k.awaitEnd()
	for key := 0; key < 20; key += 2 {
		k.want("count", must(count.Load(ctx, fmt.Sprint(key))).Value, perKey)
		got := must(list.Get(ctx, fmt.Sprint(key+1)))
		k.want("length and last element", []any{len(got), slices.Max(got)}, []int{perKey, perKey})
	}
}

func TestFunctionDoesNotSeeWhatSomeShardsHaveStored(t *testing.T) {
	k, ctx := newKit(t, 1, cluster.Options{}), t.Context()
	count := k.counting()
	for n := range int64(40) {
		k.produce(0, event{fmt.Sprint(n), n})
	}
	all := must(k.client.Share(ctx, 0, 1))
	must(0, k.options.Job.ReplaceSpans(ctx, "t-0",
		keel.Span{Partition: keel.Partition{KeyGroups: keel.KeyGroups{Hi: all.Hi / 3}, Offset: 40}},
		keel.Span{Partition: keel.Partition{KeyGroups: keel.KeyGroups{Lo: all.Hi / 3, Hi: all.Hi}}}))
	calls, counting := 0, k.onRecord
	k.onRecord = func(ctx context.Context, e event) error { calls++; return counting(ctx, e) }
	w := k.run(0)
	k.awaitEnd()
	w.stop()
	rows := 0
	for row, err := range count.Rows(ctx, keel.ScanOptions{}) {
		if rows++; err != nil || row.Group < uint32(all.Hi/3) {
			t.Errorf("%+v, %v", row, err)
		}
	}
	if calls != rows || rows == 0 || rows == 40 {
		t.Errorf("%d calls for %d rows", calls, rows)
	}
}

func TestPausedWorkerIsFenced(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	sum := must(keel.DeclareReducing(t.Context(), k.space, "sum", "sum", keel.Int64))
	paused, resume := make(chan struct{}), make(chan struct{})
	var first sync.Mutex
	k.onRecord = func(ctx context.Context, e event) error {
		if first.TryLock() {
			close(paused)
			<-resume
		}
		_, err := sum.Add(ctx, e.key, e.n)
		return err
	}
	k.produce(0, event{"a", 5})
	old := k.run(0)
	<-paused
	k.run(0)
	k.awaitEnd()
	close(resume)
	old.stop()
	k.want("sum", must(sum.Load(t.Context(), "a")).Value, 5)
}

func TestWorkerReadsAgainWhatARollbackHasUndone(t *testing.T) {
	k, ctx := newKit(t, 1, cluster.Options{}), t.Context()
	closed := k.windows()
	k.produce(0, event{"a", 1})
	k.run(0)
	k.awaitEnd()
	var last *pb.Checkpoint
	must(0, k.client.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := pb.NewCheckpointsClient(conn).CreateCheckpoint(ctx, &pb.CreateCheckpointRequest{})
		for err == nil && last.GetPhase() != "completed" {
			last, err = s.Recv()
		}
		return err
	}))
	k.produce(0, event{"a", 2}, event{"a", 11})
	k.await("the first window", "[10:2]", closed)
	must(0, k.client.RollBack(ctx, last.GetNumber()))
	k.produce(0, event{"a", 21})
	k.await("both", "[10:2 20:1]", closed)
}

// logged is a log that calls a function with each line.
type logged func(string)

func (l logged) Write(line []byte) (int, error) { l(string(line)); return len(line), nil }

func TestWorkerWithACallTimeoutWaitsForAClusterThatIsAwayAtItsStart(t *testing.T) {
	k := newKit(t, 1, cluster.Options{Engine: "rocks"})
	k.produce(0, event{})
	_, o := k.newWorker(0)
	space := k.Client(keel.WithCallTimeout(time.Second)).Keyspace("k", keel.String.Type())
	k.Nodes().Eventually("the job opens", func() (err error) {
		o.Job, err = keel.OpenJob(t.Context(), space, "job")
		return err
	})
	k.Stop(0)
	back := sync.OnceFunc(func() { k.Start(0) })
	o.Logger = slog.New(slog.NewTextHandler(logged(func(string) { back() }), nil))
	if err := consume.Run(context.WithoutCancel(t.Context()), o); !errors.Is(err, errNoKey) {
		t.Errorf("got %v", err)
	}
}

func TestWorkerThatKeepsLosingAsksForAPauseUntilItSucceeds(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	count, counting := k.counting(), k.onRecord
	_, store := intercept.Of(k.options.Job)
	starved := func() any { return must(store.Spans(t.Context()))["t-0"][0].Starved }
	k.onRecord = func(ctx context.Context, e event) error {
		var rival sync.WaitGroup
		defer rival.Wait()
		defer rival.Go(func() {
			if starved() == false {
				must(count.Set(t.Context(), e.key, 10))
			}
		})
		return counting(ctx, e)
	}
	k.produce(0, event{"a", 1})
	k.run(0)
	k.awaitEnd()
	k.await("the request ends", false, starved)
	k.want("count", must(count.Load(t.Context(), "a")).Value, 11)
}

func TestWorkerDoesNotWaitForAClientThatIsClosed(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	_, o := k.newWorker(0)
	o.Job = k.options.Job
	must(0, k.client.Close(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := consume.Run(ctx, o); !errors.Is(err, keel.ErrClosed) {
		t.Errorf("got %v", err)
	}
}

package cluster_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// Two clients feed one side each. Record n has the key n/4, and every batch is first
// tried with a deadline that usually ends in the middle of it.
func TestJoinDeliversEachPairOnceAcrossFailoverSplitAndMerge(t *testing.T) {
	const perKey, perBatch = 4, 12
	r := newRescaling(t, cluster.Options{Engine: "rocks"})
	var pairs [2][][2]int64
	var sent [2]int64
	var feeders sync.WaitGroup
	defer func() { r.stopLoad(); feeders.Wait() }()
	for side := range pairs {
		j, err := keel.DeclareJoin(t.Context(), r.Client().Keyspace("join", keel.Int64.Type()), "j", keel.InnerJoin, keel.Int64, keel.Int64)
		r.must(err)
		joiner := j.Joiner(keel.JoinOptions{MaxDelay: time.Hour}, func(row keel.JoinRow[int64, int64]) error {
			pairs[side] = append(pairs[side], [2]int64{*row.Left, *row.Right})
			return nil
		})
		flush := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			return joiner.Flush(ctx)
		}
		feeders.Go(func() {
			for rnd := rand.New(rand.NewPCG(1, uint64(side))); !r.stopping.Load() && err == nil; {
				for i := 0; i < perBatch && err == nil; i, sent[side] = i+1, sent[side]+1 {
					n := sent[side]
					err = joiner.Add(t.Context(), []keel.JoinRecord{j.Left(n/perKey, n), j.Right(n/perKey, n)}[side])
				}
				if err == nil && flush(time.Duration(rnd.IntN(10_000))*time.Microsecond) != nil {
					err = flush(testcluster.Wait)
				}
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	child := r.split(1)
	for _, i := range r.Nodes().Running() {
		r.Restart(i)
		r.awaitWrites()
	}
	r.merge(1, child)
	r.stopLoad()
	feeders.Wait()
	r.verify()

	seen := map[[2]int64]bool{}
	for _, p := range append(pairs[0], pairs[1]...) {
		if seen[p] || p[0]/perKey != p[1]/perKey {
			t.Fatalf("the pair %v is wrong or came twice", p)
		}
		seen[p] = true
	}
	if want := perKey * int(min(sent[0], sent[1])); len(seen) != want || want == 0 {
		t.Errorf("%d pairs, want %d", len(seen), want)
	}
}

package cluster_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// oddBytes are those that escaping, prefixes and successors treat specially.
func oddBytes(rnd *rand.Rand, most int) string {
	b := make([]byte, rnd.IntN(most+1))
	for i := range b {
		b[i] = []byte{0, 1, 0xFE, 0xFF}[rnd.IntN(4)]
	}
	return string(b)
}

// randomRange narrows r, and returns the same as a predicate.
func randomRange(rnd *rand.Rand, r keel.MapRange[[]byte, bool]) (keel.MapRange[[]byte, bool], func(string) bool) {
	lo, hi, prefix := oddBytes(rnd, 3), oddBytes(rnd, 3), ""
	lo, hi = min(lo, hi), max(lo, hi)
	below, above := rnd.IntN(3), rnd.IntN(3)
	r = []keel.MapRange[[]byte, bool]{r, r.From([]byte(lo)), r.After([]byte(lo))}[below]
	r = []keel.MapRange[[]byte, bool]{r, r.Before([]byte(hi)), r.Through([]byte(hi))}[above]
	if rnd.IntN(2) == 0 {
		prefix = oddBytes(rnd, 2)
		r = r.Prefix([]byte(prefix))
	}
	return r, func(k string) bool {
		return []bool{true, k >= lo, k > lo}[below] && []bool{true, k < hi, k <= hi}[above] && strings.HasPrefix(k, prefix)
	}
}

// The maps are neighbours in the store. Compactions put them into files, which have filters.
func TestRangesAndTheirFeedMatchAModel(t *testing.T) {
	for _, engine := range []string{"mem", "rocks"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx, rnd := cluster.New(t, cluster.Options{Nodes: 1, Engine: engine}), t.Context(), rand.New(rand.NewPCG(1, 2))
			k := c.Client()
			state, err := keel.DeclareMap(ctx, k.Keyspace("ranges", keel.String.Type()).WithFeed(keel.Feed{}), "m", keel.Bytes, keel.Bool)
			stopOn(t, err)
			model := map[string]map[string]bool{"": {}, "\x00": {}, "\xff": {}}
			names := slices.Sorted(maps.Keys(model))
			for step := range 240 {
				name := names[rnd.IntN(len(names))]
				m, b := state.In(name), k.Batch()
				for range []int{0, 0, 0, 5, 3000}[rnd.IntN(5)] / (1 + step%7) {
					key := oddBytes(rnd, 7)
					model[name][key] = true
					b.Add(m.PutOp("k", []byte(key), true))
				}
				if r, holds := randomRange(rnd, m.Range("k")); rnd.IntN(4) == 0 {
					maps.DeleteFunc(model[name], func(key string, _ bool) bool { return holds(key) })
					if holds("") && holds(strings.Repeat("\xff", 20)) { // a removal needs a bound
						b.Add(m.ClearOp("k"))
					} else {
						b.Add(r.RemoveOp())
					}
				}
				_, err := b.Commit(ctx)
				if stopOn(t, err); step%60 == 30 {
					_, _, err = c.Nodes().Node(0).CompactShard(ctx, 1)
					stopOn(t, err)
				}
				r, holds := randomRange(rnd, m.Range("k"))
				want := slices.DeleteFunc(slices.Sorted(maps.Keys(model[name])), func(key string) bool { return !holds(key) })
				if rnd.IntN(2) == 0 {
					r = r.Reverse()
					slices.Reverse(want)
				}
				if limit := []int{0, 0, 1, 7, 1001}[rnd.IntN(5)]; limit > 0 {
					r, want = r.Limit(limit), want[:min(limit, len(want))]
				}
				got, err := r.Get(keel.ReadFromAnyReplica(ctx))
				if err != nil || !slices.EqualFunc(got, want, func(e keel.Entry[[]byte, bool], key string) bool { return string(e.Key) == key }) {
					t.Fatalf("step %d: %d entries, want %d: %v", step, len(got), len(want), err)
				}
			}
			copied := map[string]map[string]bool{"": {}, "\x00": {}, "\xff": {}}
			for page, err := range state.Watch(ctx, keel.WatchOptions{Start: keel.FromOldest}) {
				stopOn(t, err)
				for _, change := range page.Changes {
					if name, _ := change.Namespace.Bytes(); change.Op == keel.ChangePut {
						copied[string(name)][string(change.UserKey)] = true
					} else {
						maps.DeleteFunc(copied[string(name)], func(key string, _ bool) bool { return change.Op == keel.ChangeClear || change.Removes([]byte(key)) })
					}
				}
				if page.CaughtUp {
					break
				}
			}
			if !maps.EqualFunc(copied, model, maps.Equal) {
				t.Error("replaying the feed gives other maps")
			}
		})
	}
}

package cluster_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
)

func TestOverviewShowsTheLoadOfOtherNodes(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const keyGroups = 1000
		k := newKit(t, testcluster.Options{KeyGroups: keyGroups})
		for range 5 {
			k.mustWrite(k.put("hot", "v"), k.add("hot", 1))
			k.value("hot")
		}
		text, _ := keygroup.ParseType("string")
		hash, err := keygroup.HashCode(text, []byte("hot"))
		if err != nil {
			t.Fatal(err)
		}
		for node := range 3 {
			k.Eventually("the overview has the load", func() error {
				o := k.Node(node).Overview(k.ctx())
				hot := int(keygroup.GroupOf(hash, keyGroups)) / max(1, o.Activity.GroupsPerBin)
				var counted [2]uint64
				for _, p := range o.Activity.Points {
					for kind, bins := range [][]uint64{p.Writes, p.Reads} {
						for bin, n := range bins {
							if counted[kind] += n; n > 0 && bin != hot {
								t.Fatalf("bin %d has load; the key is in bin %d", bin, hot)
							}
						}
					}
				}
				// A retry counts again, but the three replicas must not.
				sized := slices.ContainsFunc(o.States, func(s console.State) bool { return s.Shards == 1 && s.Bytes > 0 })
				if counted[0] < 10 || counted[0] >= 20 || counted[1] < 5 || !sized || o.Health != console.Healthy {
					return fmt.Errorf("writes and reads %v in %+v", counted, o)
				}
				return nil
			})
		}

		k.Node(1).RefuseOverviewCalls()
		k.Eventually("an older node is named, and is no problem", func() error {
			if o := k.Node(0).Overview(k.ctx()); o.Health != console.Healthy || !slices.Equal(o.Activity.Missing, []string{"n2 (older release)"}) {
				return fmt.Errorf("%+v", o)
			}
			return nil
		})
	})
}

package cluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// twoOldCopies stops a cluster whose n1 and n2 are accepted copies that lack the value "later".
func twoOldCopies(t *testing.T, without ...base.NodeID) *kit {
	k := newCopyKit(t, 3)
	copies := []string{k.oldCopy(0), k.oldCopy(1)}
	k.mustWrite(k.put("k", "later"))
	k.checkHashes() // n3 has applied it
	for i := range 3 {
		k.Stop(i)
	}
	for i, dir := range copies {
		replace(t, k.Dir(i), dir)
		if err := cluster.AcceptDataLoss(k.Dir(i), time.Now(), "n9"); !errors.Is(err, base.ErrInvalid) {
			t.Fatalf("leaving out an unknown node: %v", err)
		}
		if err := cluster.AcceptDataLoss(k.Dir(i), time.Now(), without...); err != nil {
			t.Fatal(err)
		}
	}
	if err := cluster.AcceptDataLoss(k.Dir(2), time.Now()); err != nil {
		t.Fatal(err)
	}
	return k
}

func TestOldCopiesWaitForTheNewest(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := twoOldCopies(t)
		k.Start(0)
		k.Start(1)
		k.Restart(1)
		k.nobodyLeads(1500*time.Millisecond, 1, 0, 1)
		k.Start(2)
		k.waitHealthy()
		k.wantValue("later")
		k.checkHashes()
	})
}

func TestCopyThatWasLeftOutMustRejoin(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := twoOldCopies(t, "n3")
		k.Start(0)
		k.Start(1)
		k.wantValue("first")
		k.refusedStale(2)
		k.rejoin(2)
		k.waitHealthy()
		k.checkHashes()
		k.Stop(0) // elections need only a majority again
		k.Restart(1)
		k.wantValue("first")
	})
}

func TestCopiesThatRanApartAreNotCombined(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 3)
		each := func(nodes int, f func(int)) {
			for i := range nodes {
				f(i)
			}
		}
		accept := func(without ...base.NodeID) func(int) {
			return func(i int) {
				if err := cluster.AcceptDataLoss(k.Dir(i), time.Now(), without...); err != nil {
					t.Fatal(err)
				}
			}
		}
		each(3, k.Stop)
		copies := []string{k.image(0), k.image(1)}
		each(3, k.Start)
		k.waitHealthy()
		k.mustWrite(k.put("k", "later"))
		each(3, k.Stop)
		each(2, func(i int) { replace(t, k.Dir(i), copies[i]) })
		each(2, k.Start)
		k.wantValue("first")
		each(2, k.Stop)

		each(3, accept())
		k.Start(0)
		err := k.TryStart(2)
		if err == nil { // its probe was too slow; one of the two exits when they connect
			eventually(t, "a node exits", func() bool { err = errors.Join(k.Fatal(0), k.Fatal(2)); return err != nil })
		}
		if !strings.Contains(err.Error(), "cannot be combined") {
			t.Fatal(err)
		}
		each(3, k.Stop)
		if err := cluster.AcceptDataLoss(k.Dir(2), time.Now(), "n1", "n2"); !errors.Is(err, base.ErrInvalid) {
			t.Fatalf("leaving out the majority: %v", err)
		}
		each(2, accept("n3"))
		each(2, k.Start)
		k.rejoin(2)
		k.waitHealthy()
		k.checkHashes()
	})
}

package cluster_test

import (
	"errors"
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
	k := twoOldCopies(t)
	k.Start(0)
	k.Start(1)
	k.Restart(1)
	k.nobodyLeads(1500*time.Millisecond, 1, 0, 1)
	k.Start(2)
	k.waitHealthy()
	k.wantValue("later")
	k.checkHashes()
}

func TestCopyThatWasLeftOutMustRejoin(t *testing.T) {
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
}

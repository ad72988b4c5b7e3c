package rescale

import (
	"errors"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

func TestReplacementThatIsLostToo(t *testing.T) {
	k := newKit(t, 2, "", "", "")
	k.down["n2"] = true
	replace := func(disk base.DiskID) Intent {
		return Intent{Kind: meta.OperationReplace, Node: "n2", RaftAddr: "addr2", Disk: disk}
	}
	if _, err := k.plan(replace("n1")); !errors.Is(err, base.ErrConflict) {
		t.Fatalf("the disk of another node: %v", err)
	}
	first := k.start(replace("a")).Operation
	if Needs(k.view(), k.view().Rescale(first), "n2") {
		t.Fatal("the absence of the old disk would abort the replace")
	}
	k.commit(k.decide(k.view().Rescale(first), k.answer), nil)
	if !Needs(k.view(), k.view().Rescale(first), "n2") {
		t.Fatal("the replace would block the automatic drain for ever")
	}
	before := k.view()
	second := k.start(replace("b")).Operation
	k.finish()
	v := k.view()
	if a, b := v.Operation(first), v.Operation(second); a.Phase != meta.PhaseFailed || b.Phase != meta.PhaseDone {
		t.Fatalf("%+v, then %+v", a, b)
	}
	if a, b := before.Node("n2"), v.Node("n2"); a.Binding >= b.Binding || a.Rejoin.Epoch >= b.Rejoin.Epoch || a.Rejoin.SystemGeneration >= b.Rejoin.SystemGeneration {
		t.Fatalf("%+v, then %+v", a, b)
	}
	for _, rec := range v.Shards() {
		if rec.On("n2").Generation <= before.Shard(rec.ID).MaxGeneration {
			t.Fatalf("a replica id is used again: %+v", rec)
		}
	}
}

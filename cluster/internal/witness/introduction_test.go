package witness

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
)

func TestVerdictsKeepTheirNamesOnTheWire(t *testing.T) {
	got := []Verdict{accepted, staleHistory, nodeInUse, wrongVersion, diskReplaced, nodeRemoved}
	if want := []Verdict{"", "stale", "in-use", "version", "replaced", "removed"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func FuzzIntroduction(f *testing.F) {
	h := ancestry.History{Epoch: 7}.Started("a", 3).At(4, 5)
	raw, err := json.Marshal(Introduction{Versions: upgrade.Initial, Addr: "h:1", History: h, Probe: true, Claim: "b",
		Seen: map[base.NodeID]ancestry.History{"n2": h}, Verdict: staleHistory, Rejoin: &meta.NodeRejoin{Boot: "b"}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if in, err := parseIntroduction(raw); err == nil && !in.History.Extends(in.History) {
			t.Fatalf("%+v does not extend itself", in.History)
		}
	})
}

package cluster

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/formattest"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
)

func TestVersion3Formats(t *testing.T) {
	ids := []base.ReplicaID{"n1/1"}
	raw, err := json.MarshalIndent(map[uint8][]any{
		methodAdmission: {admission{Node: "n4", Probe: true, Object: "o", Disk: "d", Binding: 9, Version: 3, Epoch: 7, SystemGeneration: 101},
			candidate{Versions: upgrade.Range{Min: 1, Max: 3}, HasStore: true, StoreURI: "u", ObjectError: "e"}},
		methodIntroduce: {witness.Introduction{Binding: 9, Verdict: "replaced"}, "removed"},
		methodRescale: {rescale.Request{Verb: rescale.VerbAbsorb, Group: 1, Node: "n1", Operation: 2, Spec: meta.RescaleSpec{Left: 1}, End: 8},
			rescale.Reply{From: "n1", Working: true, Index: 1, ClockMs: 2, Record: 3, Voters: ids, Current: ids, Reached: true}},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "../v3/node-calls.json", raw)

	if raw, err = json.Marshal(meta.Node{ID: "n4", Binding: 9}); err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "../v3/node-record.json", raw)

	id := fullIdentity()
	id.Version, id.Binding = 3, 9
	_, raw = savedIdentity(t, id)
	formattest.Golden(t, "../v3/IDENTITY.json", raw)
	if back, err := parseIdentity(raw); err != nil || !reflect.DeepEqual(back, id) {
		t.Fatalf("%+v, %v", back, err)
	}
}

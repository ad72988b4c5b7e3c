package cluster

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/formattest"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
)

// BootTick is the newest tick of a node, this one included, that is durable here.
func (n *Node) BootTick(of base.NodeID) uint64 {
	saved := n.witness.Saved()
	if of == n.opts.NodeID {
		return saved.Own.Head().Tick
	}
	return saved.Peers[of].Head().Tick
}

func fullIntroduction() witness.Introduction {
	h := ancestry.History{Epoch: 7}.Started("a", 3).At(4, 5)
	return witness.Introduction{Versions: upgrade.Range{Min: 1, Max: 2}, Addr: "h:1", History: h,
		Seen:  map[base.NodeID]ancestry.History{"n2": h},
		Probe: true, Claim: "b", Leaving: true, Verdict: "stale",
		Rejoin: &meta.NodeRejoin{Allowed: true, Boot: "b", Epoch: 8, SystemGeneration: 9}}
}

func TestVersion2CallsFormat(t *testing.T) {
	raw, err := json.MarshalIndent(map[uint8]any{
		methodIntroduce: fullIntroduction(), methodLockVersion: upgrade.LockRequest{Version: 2},
		methodStatus: NodeStatus{Supports: VersionRange{Min: 1, Max: 2}, DataVersion: 2,
			Boots: &BootStatus{Boot: "a", Noted: map[base.NodeID]string{"n2": "b"}, Stale: []base.NodeID{"n3"}}},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "../v2/node-calls.json", raw)
}

func TestVersion2IdentityFormat(t *testing.T) {
	id := fullIdentity()
	id.Version, id.History = 2, fullIntroduction().History
	_, raw := savedIdentity(t, id)
	formattest.Golden(t, "../v2/IDENTITY.json", raw)
	if back, err := parseIdentity(raw); err != nil || !reflect.DeepEqual(back, id) {
		t.Fatalf("%+v, %v", back, err)
	}
}

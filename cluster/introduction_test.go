package cluster

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// BootTick is the newest tick of a node, this one included, that is durable here.
func (n *Node) BootTick(of base.NodeID) uint64 {
	saved := n.witness.book.Saved()
	if of == n.opts.NodeID {
		return saved.Own.Head().Tick
	}
	return saved.Peers[of].Head().Tick
}

func fullIntroduction() introduction {
	h := ancestry.History{Epoch: 7}.Started("a", 3).At(4, 5)
	return introduction{Versions: VersionRange{1, 2}, Addr: "h:1", History: h, Seen: map[base.NodeID]ancestry.History{"n2": h},
		Probe: true, Claim: "b", Leaving: true, Verdict: staleHistory, Rejoin: &meta.NodeRejoin{Allowed: true, Boot: "b", Epoch: 8, SystemGeneration: 9}}
}

func TestVersion2CallsFormat(t *testing.T) {
	raw, err := json.MarshalIndent(map[uint8]any{
		methodIntroduce: fullIntroduction(), methodLockVersion: lockRequest{Version: 2},
		methodStatus: NodeStatus{Supports: VersionRange{1, 2}, DataVersion: 2,
			Boots: &BootStatus{Boot: "a", Noted: map[base.NodeID]string{"n2": "b"}, Stale: []base.NodeID{"n3"}}},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "../v2/node-calls.json", raw)
}

func TestVersion2IdentityFormat(t *testing.T) {
	id := fullIdentity()
	id.Version, id.History = 2, fullIntroduction().History
	_, raw := savedIdentity(t, id)
	golden(t, "../v2/IDENTITY.json", raw)
	if back, err := parseIdentity(raw); err != nil || !reflect.DeepEqual(back, id) {
		t.Fatalf("%+v, %v", back, err)
	}
}

func FuzzIntroduction(f *testing.F) {
	raw, err := json.Marshal(fullIntroduction())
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

// CL9: whichever part of a committed command is unknown, nothing after it is applied.
func TestUnknownSystemCommandStopsTheNode(t *testing.T) {
	known, err := broadcast.EncodeTxn(broadcast.Txn{Then: []broadcast.Op{broadcast.Put("k", nil)}})
	if err != nil {
		t.Fatal(err)
	}
	for part, offset := range map[string]int{"version": 4, "kind": 6, "flags": 7, "operation": 11} {
		cmd := append([]byte(nil), known[:len(known)-4]...)
		cmd[offset] = 99
		cmd = binary.LittleEndian.AppendUint32(cmd, crc32.Checksum(cmd, castagnoli))
		var fatal error
		fsm := &system.SystemFSM{Store: broadcast.New(broadcast.Options{}), Fatal: func(err error) { fatal = err }}
		fsm.Apply(&raft.Log{Index: 1, Data: cmd})
		fsm.Apply(&raft.Log{Index: 2, Data: known})
		_, snapErr := fsm.Snapshot()
		if applied := fsm.Store.Snapshot().AppliedIndex(); !errors.Is(fatal, base.ErrFormatVersion) || applied != 0 || snapErr == nil {
			t.Errorf("unknown %s: fatal %v, applied %d, snapshot %v", part, fatal, applied, snapErr)
		}
	}
}

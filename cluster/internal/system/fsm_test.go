package system

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// CL9: whichever part of a committed command is unknown, nothing after it is applied.
func TestUnknownSystemCommandStopsTheNode(t *testing.T) {
	known, err := broadcast.EncodeTxn(broadcast.Txn{Then: []broadcast.Op{broadcast.Put("k", nil)}})
	if err != nil {
		t.Fatal(err)
	}
	for part, offset := range map[string]int{"version": 4, "kind": 6, "flags": 7, "operation": 11} {
		cmd := append([]byte(nil), known[:len(known)-4]...)
		cmd[offset] = 99
		cmd = binary.LittleEndian.AppendUint32(cmd, crc32.Checksum(cmd, crc32.MakeTable(crc32.Castagnoli)))
		var fatal error
		fsm := &systemFSM{store: broadcast.New(broadcast.Options{}), fatal: func(err error) { fatal = err }}
		fsm.Apply(&raft.Log{Index: 1, Data: cmd})
		fsm.Apply(&raft.Log{Index: 2, Data: known})
		_, snapErr := fsm.Snapshot()
		if applied := fsm.store.Snapshot().AppliedIndex(); !errors.Is(fatal, base.ErrFormatVersion) || applied != 0 || snapErr == nil {
			t.Errorf("unknown %s: fatal %v, applied %d, snapshot %v", part, fatal, applied, snapErr)
		}
	}
}

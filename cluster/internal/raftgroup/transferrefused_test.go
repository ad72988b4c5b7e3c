package raftgroup

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

func TestRefusedTransferCanBeRepeated(t *testing.T) {
	for result, want := range map[error]bool{raft.ErrEnqueueTimeout: true, raft.ErrNotLeader: true, base.ErrOutcomeUnknown: false} {
		var open transfers
		open.begin(1, "n2")
		open.end(1, "n2", result)
		if got := open.begin(1, "n2"); got != want {
			t.Errorf("after %q a second transfer is allowed: %v, want %v", result, got, want)
		}
	}
}

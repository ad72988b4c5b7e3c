package raftgroup

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

type crashingLogs struct{ raft.LogStore }

func (crashingLogs) StoreLog(*raft.Log) error { return errors.New("killed") }

func TestOnlyABootstrapThatWasCutShortIsRepeated(t *testing.T) {
	conf, store := raft.DefaultConfig(), raft.NewInmemStore()
	conf.LocalID = "n1/1"
	bootstrap := func(logs raft.LogStore) error {
		return raft.BootstrapCluster(conf, logs, withoutFirstTerm{store}, raft.NewInmemSnapshotStore(), bootstrapTransport{},
			raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: "n1"}}})
	}
	if err := bootstrap(crashingLogs{store}); err == nil {
		t.Fatal("the first entry was stored")
	}
	if err := bootstrap(store); err != nil {
		t.Fatalf("after the crash: %v", err)
	}
	if err := bootstrap(store); !errors.Is(err, raft.ErrCantBootstrap) {
		t.Errorf("with the first entry: %v", err)
	}
	if err := store.SetUint64([]byte("CurrentTerm"), 2); err != nil {
		t.Fatal(err)
	}
	if err := bootstrap(raft.NewInmemStore()); !errors.Is(err, raft.ErrCantBootstrap) {
		t.Errorf("after an election, without a log: %v", err)
	}
}

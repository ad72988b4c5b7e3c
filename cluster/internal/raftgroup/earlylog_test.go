package raftgroup

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
)

// slowDisk finishes a write when it is given its result.
type slowDisk struct {
	*raft.InmemStore
	result chan error
}

func (d slowDisk) StoreLogs(entries []*raft.Log) error {
	if err := <-d.result; err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(entries)
}

func TestOnlyReplicationOvertakesTheLeadersFsync(t *testing.T) {
	for name, then := range map[string]func(*earlyLog) error{
		"a follower's success": func(l *earlyLog) error { return l.awaitDurable(5, nil) },
		"the next append":      func(l *earlyLog) error { return l.StoreLog(&raft.Log{Index: 6}) },
		"a truncation":         func(l *earlyLog) error { return l.DeleteRange(5, 5) },
		"a new term": func(l *earlyLog) error {
			guard, err := raftlog.NewTermGuard(raft.NewInmemStore(), 1, func(error) {})
			if err != nil {
				return err
			}
			return quietTerms{guard, &Group{early: l}}.SetUint64([]byte("CurrentTerm"), 2)
		},
	} {
		for _, result := range []error{nil, base.ErrDiskFailed} {
			synctest.Test(t, func(t *testing.T) {
				disk := slowDisk{raft.NewInmemStore(), make(chan error)}
				defer close(disk.result)
				l := &earlyLog{LogStore: disk, replicated: func() bool { return true }, spawn: func(f func()) { go f() }}
				var read raft.Log
				if err := errors.Join(l.StoreLog(&raft.Log{Index: 5}), l.GetLog(5, &read), l.awaitDurable(4, nil)); err != nil || read.Index != 5 {
					t.Fatalf("read %+v: %v", read, err)
				}
				done := make(chan error, 1)
				go func() { done <- then(l) }()
				if synctest.Wait(); len(done) > 0 {
					t.Fatalf("%s did not wait", name)
				}
				disk.result <- result
				if err := <-done; !errors.Is(err, result) {
					t.Errorf("%s after %v: %v", name, result, err)
				}
			})
		}
	}
}

func TestConfigurationsAndLoneVotersWaitForTheirFsync(t *testing.T) {
	for kind, replicated := range map[raft.LogType]bool{raft.LogConfiguration: true, raft.LogCommand: false} {
		disk := slowDisk{raft.NewInmemStore(), make(chan error, 1)}
		disk.result <- base.ErrDiskFailed
		l := &earlyLog{LogStore: disk, replicated: func() bool { return replicated }, spawn: func(func()) {}}
		if err := l.StoreLog(&raft.Log{Index: 1, Type: kind}); !errors.Is(err, base.ErrDiskFailed) {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

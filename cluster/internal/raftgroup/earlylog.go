package raftgroup

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

// earlyLog lets a leader replicate entries while its own fsync runs. raft counts the
// leader as soon as StoreLogs returns, so the transport holds back a follower's success
// until the entries are durable here too (awaitDurable). The commit index therefore never
// passes the leader's durable index.
//
// Only raft sees this log. At most one batch is pending, and every other write waits for
// it, so the disk sees the same order as without it.
type earlyLog struct {
	raft.LogStore
	// replicated reports whether this replica leads and needs another voter to commit.
	replicated func() bool
	spawn      func(func())
	// appended is told when entries have become visible; may be nil.
	appended func()
	// pending stays set if its write fails, so everything after it fails too.
	pending atomic.Pointer[pendingBatch]
}

type pendingBatch struct {
	entries []*raft.Log
	done    chan struct{}
	err     error // set before done is closed
}

func (l *earlyLog) IsMonotonic() bool { return true }

func (l *earlyLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *earlyLog) StoreLogs(entries []*raft.Log) error {
	if err := l.drain(); err != nil {
		return err
	}
	if l.appended != nil {
		defer l.appended()
	}
	// raft changes the quorum right after it has stored a configuration.
	if len(entries) == 0 || slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) || !l.replicated() {
		return l.LogStore.StoreLogs(entries)
	}
	b := &pendingBatch{entries: entries, done: make(chan struct{})}
	l.pending.Store(b)
	l.spawn(func() {
		if b.err = l.LogStore.StoreLogs(entries); b.err == nil {
			l.pending.Store(nil)
		}
		close(b.done)
	})
	return nil
}

func (l *earlyLog) GetLog(index uint64, out *raft.Log) error {
	if b := l.pending.Load(); b != nil && index >= b.entries[0].Index && index <= b.last() {
		*out = *b.entries[index-b.entries[0].Index]
		return nil
	}
	return l.LogStore.GetLog(index, out)
}

func (b *pendingBatch) last() uint64 { return b.entries[len(b.entries)-1].Index }

func (l *earlyLog) LastIndex() (uint64, error) {
	if b := l.pending.Load(); b != nil {
		return b.last(), nil
	}
	return l.LogStore.LastIndex()
}

func (l *earlyLog) DeleteRange(lo, hi uint64) error {
	if err := l.drain(); err != nil {
		return err
	}
	return l.LogStore.DeleteRange(lo, hi)
}

func (l *earlyLog) drain() error { return l.awaitDurable(^uint64(0), nil) }

// awaitDurable waits until the log is durable up to an index, or cancel is closed.
func (l *earlyLog) awaitDurable(index uint64, cancel <-chan struct{}) error {
	b := l.pending.Load()
	if b == nil || index < b.entries[0].Index {
		return nil
	}
	select {
	case <-b.done:
		return b.err
	case <-cancel:
		return base.ErrClosed
	}
}

func (g *Group) needsFollowers() bool {
	if r := g.startedRaft(); r == nil || r.State() != raft.Leader {
		return false
	}
	voters, _, err := g.Voters()
	return err == nil && len(voters) > 1
}

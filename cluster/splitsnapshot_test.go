package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/internal/testcluster"
)

// splitWithPinningSnapshots gives every replica of shard 1 a snapshot from between a split and its compaction.
// The compaction waits until release is called for the node.
func splitWithPinningSnapshots(t *testing.T, nodes int) (_ *members, release func(node int)) {
	t.Helper()
	m := &members{kit: newKit(t, testcluster.Options{Engine: "rocks", Nodes: nodes})}
	m.storeJob(m.declareBranched(), "job", 2)
	m.flushShard()
	var closers []func()
	for i := range nodes {
		view, err := m.Node(i).ViewShard(1)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(view.Close)
		closers = append(closers, view.Close)
	}
	m.reshape(splitOf(1))
	m.appendEntry() // the snapshots then come after the split's entry
	for i := range nodes {
		m.Eventually("the node has split", func() error { return m.level(i) })
		if err := m.Node(i).SnapshotUnflushed(1); err != nil {
			t.Fatal(err)
		}
		if err := m.snapshotHasOneHalf(i); err == nil {
			t.Fatalf("the snapshot of node %d does not pin the other half", i)
		}
	}
	return m, func(node int) { closers[node]() }
}

// flushShard moves the rows to files on every node. A view of rows in the cache would keep no file.
func (m *members) flushShard() {
	m.t.Helper()
	if _, _, err := m.Node(0).CompactShard(m.ctx(), 1); err != nil {
		m.t.Fatal(err)
	}
}

func (m *members) appendEntry() {
	m.Eventually("the shard logs an entry", func() error { return m.Node(m.Leader(1)).AppendEntry(m.ctx(), 1) })
}

func (m *members) snapshotHasOneHalf(node int) error {
	tables, err := filepath.Glob(filepath.Join(m.Dir(node), "groups/1/*/snapshots/*/files/*.sst"))
	if err != nil {
		return err
	}
	var size int64
	for _, table := range tables {
		info, err := os.Stat(table)
		if err != nil {
			return err
		}
		size += info.Size()
	}
	if size == 0 || size > 3<<19 {
		return fmt.Errorf("the snapshot of node %d has %d bytes of tables", node, size)
	}
	return nil
}

func (m *members) awaitSnapshotsOfOneHalf() {
	for _, i := range m.Running() {
		m.Eventually("the snapshot is replaced", func() error { return m.snapshotHasOneHalf(i) })
	}
}

// A node may end after the compaction that follows a split, and before its next snapshot.
func TestASnapshotThatPinsTheOtherHalfGoesAlthoughTheStoreIsTrimmed(t *testing.T) {
	t.Parallel()
	m, release := splitWithPinningSnapshots(t, 1)
	snapshots, kept := mustGlob(t, filepath.Join(m.Dir(0), "groups/1/*/snapshots"))[0], ""
	m.Eventually("the snapshot is copied", func() error {
		if names, err := os.ReadDir(snapshots); len(names) != 1 {
			return fmt.Errorf("an older one is still being removed: %v, %w", names, err)
		}
		kept = t.TempDir()
		return os.CopyFS(kept, os.DirFS(snapshots))
	})
	release(0)
	m.awaitSnapshotsOfOneHalf()
	m.Stop(0)
	if err := errors.Join(os.RemoveAll(snapshots), os.CopyFS(snapshots, os.DirFS(kept))); err != nil {
		t.Fatal(err)
	}
	m.Start(0)
	m.awaitSnapshotsOfOneHalf()
}

// After a restart, Raft takes no snapshot until it has applied an entry.
func TestSnapshotsThatPinTheOtherHalfGoFromAnIdleShard(t *testing.T) {
	t.Parallel()
	m, release := splitWithPinningSnapshots(t, 3)
	for i := range 3 {
		release(i)
		m.Stop(i)
	}
	for i := range 3 {
		m.Start(i)
	}
	m.awaitSnapshotsOfOneHalf()
}

func TestAReceivedSnapshotThatPinsTheOtherHalfGoesFromASettledReplica(t *testing.T) {
	t.Parallel()
	m, release := splitWithPinningSnapshots(t, 3)
	leader := m.Leader(1)
	f := (leader + 1) % 3
	release(f)
	m.Eventually("the follower has settled", func() error { return m.snapshotHasOneHalf(f) })
	others := []int{leader, (leader + 2) % 3}
	// What the leader has sent to the isolated follower arrives later, and may be all that it lacks.
	m.Eventually("the follower has installed a snapshot", func() error {
		m.Net.Isolate(string(testcluster.ID(f)), string(testcluster.ID(others[0])), string(testcluster.ID(others[1])))
		for range 200 {
			m.appendEntry()
		}
		for _, i := range others {
			m.Eventually("the node is level", func() error { return m.level(i) })
			m.Eventually("the log is cut", func() error { return m.Node(i).CutShardLog(m.ctx(), 1) })
		}
		m.Net.HealAll()
		m.Eventually("the follower has caught up", func() error { return m.level(f) })
		if stores, _ := filepath.Glob(filepath.Join(m.Dir(f), "groups/1/*/store-[2-9]")); len(stores) == 0 {
			return errors.New("it has its first store")
		}
		return nil
	})
	m.appendEntry()
	m.Eventually("the snapshot is replaced", func() error { return m.snapshotHasOneHalf(f) })
}

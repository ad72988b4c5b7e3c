// Package fileguard notices that files of a running node were deleted or replaced. It writes them
// again if it can. Otherwise it stops the node, and saves the state that only the process still has
// (docs/data-directories.md).
//
// It must not know the network or the cluster's metadata.
//
// Concurrency: a Guard is safe for concurrent use. One check runs at a time.
//
// Invariants:
//
//	FG1  Files are written again only into the directory that the node opened, while it holds its lock.
//	FG2  Nothing is acknowledged after the state is saved: the Raft log is stopped first.
package fileguard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

const (
	// storeRounds is how many checks pass between two looks at the stores, which have many files.
	storeRounds = 5
	// exitPatience is how long a failed node looks for losses on a disk that may hang.
	exitPatience = 2 * time.Second
	// noticeFor is how long the status tells of a repair.
	noticeFor = 24 * time.Hour
)

// Node is what a Guard needs of its node.
type Node interface {
	RaftLog() *raftlog.Log
	RunningReplicas() []*replica.Replica
	// SystemReplica is nil before the node belongs to a cluster.
	SystemReplica() *system.System
	// EncodedIdentity is what both IDENTITY files should hold. It waits for a change that is being saved.
	EncodedIdentity() ([]byte, error)
	RewriteIdentity() error
	SaveIdentity(dir string) error
	// CountRepair is called for each loss that was repaired.
	CountRepair()
}

// Options are what a Guard needs beside its node.
type Options struct {
	DataDir  string
	Interval time.Duration
	Logger   *slog.Logger
}

// Guard holds a data directory's lock and watches its files.
type Guard struct {
	node Node
	opts Options
	// dir stays open, so that no other directory gets its inode number.
	dir *os.File
	// turn holds one token for who checks. It guards lock and active.
	turn chan struct{}
	lock io.Closer
	// active lasts from Start to the loss or to Finish.
	active bool
	// writing says that a check has found a loss and is dealing with it.
	writing atomic.Bool
	repair  atomic.Pointer[repair]
	wake    chan struct{}
}

type repair struct {
	what string
	at   time.Time
}

// New takes over the lock of the data directory. Close releases it.
func New(node Node, lock io.Closer, o Options) (*Guard, error) {
	dir, err := os.Open(o.DataDir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("opening the data directory: %w", err), lock.Close())
	}
	return &Guard{node: node, opts: o, dir: dir, lock: lock,
		turn: make(chan struct{}, 1), wake: make(chan struct{}, 1)}, nil
}

// Start begins to guard a node whose log is open. The result checks until ctx ends.
func (g *Guard) Start(ctx context.Context) (run func()) {
	g.withTurn(func() { g.active = true })
	return func() {
		tick := time.NewTicker(max(g.opts.Interval, time.Millisecond))
		defer tick.Stop()
		for round := 1; ; round++ {
			stores := round%storeRounds == 0
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			case <-g.wake:
				stores = true
			}
			g.withTurn(func() { _ = g.check(stores) }) // it has stopped the node
		}
	}
}

// Wake has everything checked at once. It does not block.
func (g *Guard) Wake() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Finish checks a last time, while the files are still open. It returns a loss that it could not repair.
func (g *Guard) Finish() (err error) {
	g.withTurn(func() { err, g.active = g.check(true), false })
	return err
}

// BeforeExit is Finish for a node that has failed, perhaps because files are gone. It does not wait
// for a disk that hangs, unless something is being saved.
func (g *Guard) BeforeExit() error {
	if g == nil {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- g.Finish() }()
	patience := time.NewTimer(exitPatience)
	defer patience.Stop()
	select {
	case err := <-done:
		return err
	case <-patience.C:
	}
	if g.writing.Load() {
		return <-done
	}
	return nil
}

// Close releases the directory.
func (g *Guard) Close() (err error) {
	g.withTurn(func() { err, g.active = errors.Join(g.lock.Close(), g.dir.Close()), false })
	return err
}

// Notice describes a recent repair for the status, or is empty.
func (g *Guard) Notice() string {
	if r := g.repair.Load(); r != nil && time.Since(r.at) < noticeFor {
		return fmt.Sprintf("%s, %v ago", r.what, time.Since(r.at).Round(time.Second))
	}
	return ""
}

func (g *Guard) withTurn(f func()) {
	g.turn <- struct{}{}
	defer func() { <-g.turn }()
	f()
}

// check repairs what is lost, or else stops the node and returns why.
func (g *Guard) check(stores bool) error {
	if !g.active {
		return nil
	}
	defer g.writing.Store(false)
	lost, err := g.repairFiles()
	if err == nil && (stores || len(lost) > 0) {
		var more []string
		more, err = g.repairStores()
		lost = append(lost, more...)
	}
	if err != nil {
		g.active = false
		return g.stop(err)
	}
	if len(lost) > 0 {
		g.opts.Logger.Error("files were deleted or replaced under the running node, which writes them again; "+
			"find out what did it", "files", strings.Join(lost, ", "))
		g.repair.Store(&repair{lost[len(lost)-1], time.Now()})
		g.node.CountRepair()
	}
	return nil
}

// repairFiles returns the files outside the stores that it has written again.
func (g *Guard) repairFiles() (lost []string, _ error) {
	if vfs.Displaced(g.dir, g.opts.DataDir) {
		return nil, fmt.Errorf("the data directory %s was deleted, moved or replaced", g.opts.DataDir)
	}
	path := filepath.Join(g.opts.DataDir, "LOCK")
	if vfs.Displaced(g.lock, path) {
		lock, err := vfs.OS.Lock(path)
		if errors.Is(err, base.ErrConflict) {
			return nil, fmt.Errorf("%s was deleted or replaced: %w", path, err)
		} else if err != nil { // such as a full disk: the next check tries again
			g.opts.Logger.Error("the lock of the data directory was deleted, and cannot be taken again", "error", err)
			return nil, nil
		}
		_ = g.lock.Close() // it locks nothing any more
		g.lock, lost = lock, append(lost, path)
	}
	if repaired, err := g.repairIdentity(); err != nil {
		g.opts.Logger.Error("an IDENTITY file was deleted or replaced, and cannot be written again", "error", err)
	} else if repaired {
		lost = append(lost, filepath.Join(g.opts.DataDir, "IDENTITY"))
	}
	log := g.node.RaftLog()
	if err := log.Overwritten(); err != nil || !log.Displaced() {
		return lost, err
	}
	g.writing.Store(true)
	paths, err := log.Restore()
	return append(lost, paths...), err
}

// repairIdentity writes the IDENTITY files again if one is not the node's, and says so.
func (g *Guard) repairIdentity() (bool, error) {
	for _, name := range []string{"IDENTITY", "IDENTITY.copy"} {
		before, _ := g.node.EncodedIdentity() // it was encoded when it was saved
		raw, err := os.ReadFile(filepath.Join(g.opts.DataDir, name))
		after, _ := g.node.EncodedIdentity()
		if errors.Is(err, fs.ErrNotExist) || err == nil && !bytes.Equal(raw, before) && bytes.Equal(before, after) {
			return true, g.node.RewriteIdentity()
		}
	}
	return false, nil
}

func (g *Guard) repairStores() (lost []string, _ error) {
	for _, r := range g.node.RunningReplicas() {
		loss, err := r.RepairStore()
		if err != nil {
			return nil, err
		}
		if loss != nil {
			lost = append(lost, fmt.Sprintf("the store of shard %s", r.ID))
		}
	}
	return lost, nil
}

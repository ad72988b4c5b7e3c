package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Watch looks after what a sick disk would do to the cluster (design,
// section 9).
//
// A hung disk: raft's main loop waits for the log while heartbeats go on, so
// that nobody else would ever lead. Once a write of the log is older than
// Options.SyncLimit all Raft traffic of the node is muted until it returns.
//
// A full disk: a ballast file holds back space. When what is left is low, the
// node hands its offices over, refuses writes that add data, and says so; deletes
// and Raft's own writes go on. When the log meets the end of the disk all the
// same, the ballast is given up; a log that gets no space even then waits, which
// is a hung disk to the others. With space back, everything is undone.
type Watch struct {
	ctx  context.Context
	node Node
	opts Options
	// Failed: the node ends; what is muted stays muted.
	Failed atomic.Bool
	Hung   atomic.Bool
	Low    atomic.Bool
	// shedding: one goroutine hands offices over.
	shedding atomic.Bool
	// Free and floor are those of the last look, for messages.
	Free, floor atomic.Uint64
	Total       atomic.Uint64
}

// Node is what a Watch needs of its node.
type Node interface {
	// OldestPendingSync is the age of the Raft log's oldest write that has not returned.
	OldestPendingSync() time.Duration
	// Mute drops or lets through all Raft traffic.
	Mute(on bool)
	// Bookkeeping says whether a state holds what a job must write to free space.
	Bookkeeping(engine.FamilyID) bool
	// Shed hands every leadership to a node whose disk has space.
	Shed()
	Notify()
	Spawn(f func())
}

// Options are described in cluster.Options.
type Options struct {
	NodeID    base.NodeID
	DataDir   string
	SyncLimit time.Duration
	Space     func(dir string) (Space, error)
	Logger    *slog.Logger
}

// NewWatch returns a watch that ends with ctx.
func NewWatch(ctx context.Context, node Node, o Options) *Watch {
	return &Watch{ctx: ctx, node: node, opts: o}
}

const (
	ballastFile = "BALLAST"
	maxBallast  = 256 << 20
	// minFloor is the least free space, where the volume is not tiny.
	minFloor = 32 << 20
	// SpaceInterval is how often the free space is looked at.
	SpaceInterval = time.Second
)

// Space is the room on a volume, in bytes.
type Space struct{ Free, Total uint64 }

// SpaceOf asks the operating system about the volume that holds dir.
func SpaceOf(dir string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Space{}, fmt.Errorf("asking for the free space of %s: %w", dir, err)
	}
	size := uint64(st.Bsize)
	return Space{Free: st.Bavail * size, Total: st.Blocks * size}, nil
}

// ballastFor is how much of a volume is held back: 1 %, at most 256 MiB.
func ballastFor(total uint64) uint64 { return min(total/100, maxBallast) }

// floorFor is the free space, ballast aside, below which a node adds no data.
func floorFor(total uint64) uint64 { return min(max(2*ballastFor(total), minFloor), total/10) }

// Run looks at the disk until the node closes. A look at the space may hang with
// the disk, which must still be noticed: it has a goroutine of its own.
func (d *Watch) Run() {
	d.node.Spawn(func() {
		d.checkSpace()
		d.every(SpaceInterval, d.checkSpace)
	})
	d.every(max(d.opts.SyncLimit/12, time.Millisecond), d.checkHung)
}

func (d *Watch) every(interval time.Duration, look func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-tick.C:
		}
		look()
	}
}

// checkHung mutes the node while a write of its log is over the limit.
func (d *Watch) checkHung() {
	age := d.node.OldestPendingSync()
	hung := age > d.opts.SyncLimit
	if d.Hung.Swap(hung) == hung {
		return
	}
	d.Mute()
	if hung {
		d.opts.Logger.Error("the disk hangs: a write of the raft log has not returned; the node is silent, so that others lead",
			"age", age, "limit", d.opts.SyncLimit)
	} else {
		d.opts.Logger.Warn("the disk answers again; the node is no longer silent")
	}
	d.node.Notify()
}

// Mute drops or lets through Raft's traffic, by what is known.
func (d *Watch) Mute() {
	d.node.Mute(d.Hung.Load() || d.Failed.Load())
}

// checkSpace looks at the free space, and acts on a change.
func (d *Watch) checkSpace() {
	space, err := d.opts.Space(d.opts.DataDir)
	if err != nil {
		d.opts.Logger.Warn("looking at the disk", "error", err)
		return
	}
	floor := floorFor(space.Total)
	d.Free.Store(space.Free)
	d.Total.Store(space.Total)
	d.floor.Store(floor)
	low := d.Low.Load()
	switch {
	case !low && space.Free < floor:
		d.Low.Store(true)
		d.opts.Logger.Error("the disk is nearly full: writes that add data are refused, and others lead",
			"dir", d.opts.DataDir, "free", space.Free, "floor", floor)
		d.node.Notify()
	case low && space.Free > floor+floor/2:
		d.Low.Store(false)
		d.opts.Logger.Warn("the disk has space again", "dir", d.opts.DataDir, "free", space.Free)
		d.node.Notify()
	}
	if d.Low.Load() {
		// Beside the looks: a transfer waits for raft's main loop, which a hung
		// disk may hold.
		if d.shedding.CompareAndSwap(false, true) {
			d.node.Spawn(func() {
				defer d.shedding.Store(false)
				d.node.Shed()
			})
		}
	} else if err := d.ballast(space); err != nil {
		d.opts.Logger.Warn("holding back space", "error", err)
	}
}

// ballast makes the ballast file where it is missing and there is room for it.
func (d *Watch) ballast(space Space) error {
	size := ballastFor(space.Total)
	if size == 0 {
		return nil
	}
	path := filepath.Join(d.opts.DataDir, ballastFile)
	if st, err := os.Stat(path); err == nil && uint64(st.Size()) >= size {
		return nil
	}
	if space.Free < 2*floorFor(space.Total)+size {
		return nil // it would make the disk low
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	if err := unix.Fallocate(int(f.Fd()), 0, 0, int64(size)); err != nil {
		return errors.Join(fmt.Errorf("allocating %s: %w", path, err), f.Close(), os.Remove(path))
	}
	return f.Close()
}

// Full is what the log calls when the disk refused it a write: the ballast is
// given up for Raft's own writes.
func (d *Watch) Full() {
	err := os.Remove(filepath.Join(d.opts.DataDir, ballastFile))
	if err == nil {
		d.opts.Logger.Error("the disk is full; the space that was held back is given to the raft log", "dir", d.opts.DataDir)
	} else if !errors.Is(err, fs.ErrNotExist) {
		d.opts.Logger.Error("giving up the space that was held back", "error", err)
	}
	d.Low.Store(true)
}

// Room returns the free bytes, and whether the disk counts as full. Then it looks anew.
func (d *Watch) Room() (free uint64, full bool) {
	if !d.Low.Load() {
		return d.Free.Load(), false
	}
	space, _ := d.opts.Space(d.opts.DataDir) // nothing is free on a disk that cannot tell
	return space.Free, true
}

// Sick says in words what is wrong with the disk, empty if nothing is.
func (d *Watch) Sick() string {
	switch {
	case d.Failed.Load():
		return "the node has failed and stops; its log says why"
	case d.Hung.Load():
		return fmt.Sprintf("the disk hangs: a write of the raft log has not returned for more than %s", d.opts.SyncLimit)
	case d.Low.Load():
		return fmt.Sprintf("the disk is nearly full: %d MiB are free in %s, %d MiB are needed; free some space",
			d.Free.Load()>>20, d.opts.DataDir, d.floor.Load()>>20)
	}
	return ""
}

// Refuse refuses a write that adds data while the disk is nearly full.
func (d *Watch) Refuse(req *raftfsm.Request) error {
	if !d.Low.Load() || !adds(req) || d.isBookkeeping(req) {
		return nil
	}
	return &base.Error{Cause: base.ErrDiskFull, Ordinal: -1, RetryAfter: SpaceInterval,
		Hint: fmt.Sprintf("node %s: %s, or delete data; another node takes over if it can", d.opts.NodeID, d.Sick())}
}

// adds says whether a request may add data: it does more than clear and remove.
func adds(req *raftfsm.Request) bool {
	for i := range req.Mutations {
		switch m := &req.Mutations[i].Mutation; {
		case m.CreatesSpan():
			return true
		case m.Op == state.OpClear, m.Op == state.OpMapRemove, m.Op == state.OpWatermark:
		case m.Op >= state.OpMapRemoveRange && m.Op != state.OpTimerSet: // removals, and a job's record of fixed size
		case m.Op == state.OpListUpdate && len(m.Elements) == 0: // a clear
		case m.Op == state.OpBranch && !putsRows(m):
		default:
			return true
		}
	}
	return false
}

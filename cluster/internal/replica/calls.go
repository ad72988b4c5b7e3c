package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// The calls about one shard that other nodes make (docs/formats/node-calls.md).

// MethodReadIndex is the call by which a follower asks its leader for a read index.
const MethodReadIndex = uint8(21)

// Request is what the node-level calls about one shard carry.
type Request struct {
	Group base.GroupID `json:"group"`
	Mark  uint64       `json:"mark,omitempty"`
	To    base.NodeID  `json:"to,omitempty"`
	// The first two are set only if a state has a TTL; see ServeExpiry. Applied is for Compact and ServeReadIndex.
	Revision base.Revision `json:"revision,omitempty"`
	Settle   bool          `json:"settle,omitempty"`
	Applied  uint64        `json:"applied,omitempty"`
}

// Sizes is the answer to a call that returns two numbers.
type Sizes struct {
	A, B uint64
}

// Call calls a node-level method about a shard on a node.
func Call(ctx context.Context, t *transport.Transport, node base.NodeID, method uint8, q Request, reply any) error {
	msg, err := json.Marshal(q)
	if err != nil {
		return err
	}
	raw, err := t.Call(ctx, node, method, msg)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, reply)
}

// waitMark waits, at most hashWait, until this replica has applied a mark.
func (r *Replica) waitMark(ctx context.Context, mark uint64) error {
	ctx, cancel := context.WithTimeout(ctx, hashWait)
	defer cancel()
	return r.machine.WaitMark(ctx, mark)
}

// hashWait bounds how long a replica waits to reach a hash mark.
const hashWait = 30 * time.Second

// HashAt computes this replica's hashes at a mark; the leader proposes the mark
// if it does not have it yet.
//
// A request that names the node in To means the leader: who no longer leads says
// so at once instead of waiting for a mark that nobody proposes.
func (r *Replica) HashAt(ctx context.Context, q Request) (*Hash, error) {
	mark := q.Mark
	if err := r.Healthy(); err != nil {
		return nil, err
	}
	report, err := r.machine.HashAt(ctx, mark)
	if errors.Is(err, base.ErrNotFound) {
		_, lerr := r.Leading()
		if lerr != nil && q.To != "" {
			return nil, lerr
		}
		if lerr == nil {
			if _, err := r.Command(ctx, raftfsm.AppendHashMark(nil, mark)); err != nil {
				return nil, err
			}
		} else if werr := r.waitMark(ctx, mark); werr != nil {
			return nil, fmt.Errorf("%w: %w", base.ErrNotReady, werr)
		}
		report, err = r.machine.HashAt(ctx, mark)
	}
	if err != nil {
		return nil, err
	}
	content, ops := report.Sum()
	return &Hash{Node: r.node.opts.NodeID, Index: report.Index, ClockMs: report.ClockMs, Content: content, Ops: ops}, nil
}

// SnapshotNow takes a snapshot, and returns its index and its size.
func (r *Replica) SnapshotNow(ctx context.Context) (*Sizes, error) {
	if !r.snapping.CompareAndSwap(false, true) {
		return nil, &base.Error{Cause: base.ErrOverloaded, Ordinal: -1, RetryAfter: time.Second, Hint: "a snapshot is being taken already"}
	}
	defer r.snapping.Store(false)
	index, err := r.takeSnapshot(ctx, r.node.opts.LogKeepBytes)
	if err != nil {
		return nil, err
	}
	m, _, _, err := r.snaps.Newest()
	if err != nil {
		return nil, err
	}
	s := &Sizes{A: index}
	if m != nil {
		for _, f := range m.Files {
			s.B += uint64(f.Size)
		}
	}
	return s, nil
}

// CompactPatience is how long a compaction waits for a leader, or for a replica that applies nothing.
const CompactPatience = 3 * time.Second

// catchUpToCompact waits for an index as long as the replica advances. One that stalls is compacted
// as it is, because it may need the room.
func (r *Replica) catchUpToCompact(ctx context.Context, index uint64) error {
	for {
		before := r.machine.Header().AppliedIndex
		waiting, cancel := context.WithTimeout(ctx, CompactPatience)
		err := r.machine.WaitApplied(waiting, index)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if r.machine.Header().AppliedIndex == before {
			r.Logger.Warn("compacting a replica that is behind; compact again when it has caught up",
				"applied", before, "wanted", index)
			return nil
		}
	}
}

// Compact compacts the store once an index is applied, and returns its size before and after.
func (r *Replica) Compact(ctx context.Context, applied uint64) (*Sizes, error) {
	if err := r.catchUpToCompact(ctx, applied); err != nil {
		return nil, err
	}
	if _, full := r.host.DiskRoom(); full {
		return r.compactOnFullDisk(ctx)
	}
	r.closeMarkViews(ctx)
	store, release, err := r.machine.Store()
	if err != nil {
		return nil, err
	}
	defer release()
	if err := store.Flush(); err != nil {
		return nil, err
	}
	if err := r.publishHorizons(); err != nil {
		return nil, err
	}
	s := &Sizes{A: store.Stats().DiskBytes}
	if err := store.Compact(); err != nil {
		return nil, err
	}
	s.B = store.Stats().DiskBytes
	return s, nil
}

// ServeExpiry logs the declarations of a revision and, if asked, settles expired values.
func (r *Replica) ServeExpiry(ctx context.Context, q Request) (applied uint64, err error) {
	if _, err := r.Leading(); err != nil {
		return 0, err
	}
	v, err := r.host.WaitView(ctx, q.Revision)
	if err != nil {
		return 0, err
	}
	if err := r.declareAll(ctx, v); err != nil || !q.Settle {
		return 0, err
	}
	if err := r.freshenClock(ctx, 0); err != nil {
		return 0, err
	}
	for _, d := range r.machine.Header().Expiring() {
		if err := r.settle(ctx, d); err != nil {
			return 0, err
		}
	}
	return r.machine.Header().AppliedIndex, nil
}

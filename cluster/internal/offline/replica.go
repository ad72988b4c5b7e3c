package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// replayBytes bounds the entries that are applied at once.
const replayBytes = 4 << 20

// replica is a copy of a shard at the end of its log (docs/formats/replica-directory.md).
type replica struct {
	node *node
	id   base.GroupID
	dir  string
	// err is why it cannot be read. unstarted says that this is only because it is empty.
	err       error
	unstarted bool

	machine *raftfsm.Machine
	rng     keygroup.Range
	epoch   base.Epoch
	newest  position
	// replayed counts the log entries that its store did not have.
	replayed int
	// withoutLog says that it has only what its store or snapshot had.
	withoutLog bool
	// parent is set if it is the upper half of that shard at a split.
	parent base.GroupID
}

func (n *node) replica(ctx context.Context, id base.GroupID) *replica {
	r := n.replicas[id]
	if r != nil {
		return r
	}
	r = &replica{node: n, id: id, dir: filepath.Join(n.shardDir(id), strconv.FormatUint(n.Replicas[id], 10))}
	n.replicas[id] = r
	if r.err = datadir.MissingAsCorrupt(r.open(ctx)); r.err == nil {
		h := r.machine.Header()
		r.rng, r.epoch, r.newest = h.Range, h.Epoch, position{h.AppliedTerm, h.AppliedIndex}
	}
	return r
}

// child is the upper half of the copy that a parent kept at its split.
func (n *node) child(id base.GroupID, at int, kept string) *replica {
	r := &replica{node: n, id: id}
	store, err := n.reader.stores.Open(func(dir string) error { return handover.Link(kept, dir) })
	if err == nil {
		r.machine, err = n.reader.machine(store.Store, raftfsm.Options{})
	}
	if r.err = datadir.MissingAsCorrupt(err); r.err == nil {
		h := r.machine.Header()
		r.rng, r.epoch, r.parent = keygroup.Range{Lo: keygroup.Group(at), Hi: h.Range.Hi}, h.Epoch+1, h.Group
	}
	return r
}

func (r *replica) open(ctx context.Context) error {
	st, known := r.node.logOf(r.id)
	gone := !known || st.Generation != r.node.Replicas[r.id]
	r.withoutLog = gone && r.node.reader.opts.WithoutLog
	// A node that starts without the log sets the mark for that alone. Checksums find other damage.
	if why, err := os.ReadFile(filepath.Join(r.dir, "DAMAGED")); err == nil && !r.withoutLog {
		return fmt.Errorf("%s: %w", strings.TrimSpace(string(why)), base.ErrDamaged)
	}
	if gone && !r.withoutLog {
		return fmt.Errorf("its Raft log is gone: %w", base.ErrDamaged)
	}
	manifest, snapshotIndex, files, err := r.node.Snapshot(r.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	store, err := r.newestStore(ctx, manifest, files)
	if err != nil {
		return err
	}
	r.machine, err = r.node.reader.machine(store, raftfsm.Options{HashMarks: 1, OnSplit: r.split,
		OnAbsorb: func(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, func(engine.Store), error) {
			merged, err := r.absorb(ctx, a, seal)
			return merged, func(old engine.Store) { _ = old.Close() }, err // it is a copy
		}})
	if err != nil {
		return err
	}
	switch applied, _ := r.machine.Applied(); {
	case r.withoutLog:
	case applied > st.Last && (manifest == nil || applied > manifest.Index):
		return fmt.Errorf("its store has applied entry %d, and its log ends at %d: %w",
			applied, st.Last, base.ErrDamaged)
	default:
		if err := r.replay(ctx, max(applied, snapshotIndex)+1); err != nil {
			return err
		}
	}
	switch h := r.machine.Header(); {
	case h.M == 0:
		r.unstarted = true
		return fmt.Errorf("it has not received the shard's data: %w", base.ErrDamaged)
	case h.Group != r.id:
		return fmt.Errorf("its store is that of shard %s: %w", h.Group, base.ErrIdentity)
	}
	return nil
}

// newestStore opens a copy of the live store. As at a restart, it uses the snapshot if
// that holds more or the store is corrupt, and without either an empty store.
func (r *replica) newestStore(ctx context.Context, manifest *snapshot.Manifest, files string) (engine.Store, error) {
	stores := r.node.reader.stores
	live, err := stores.Open(func(dir string) error {
		name, err := os.ReadFile(filepath.Join(r.dir, "CURRENT"))
		if err != nil {
			return err
		}
		return handover.Link(filepath.Join(r.dir, filepath.Base(strings.TrimSpace(string(name)))), dir)
	})
	if err == nil {
		var applied uint64
		if applied, err = raftfsm.AppliedIn(live.Store); err == nil && (manifest == nil || applied >= manifest.Index) {
			return live.Store, nil
		}
		err = errors.Join(err, stores.Discard(live))
	}
	if err != nil && !isDamage(datadir.MissingAsCorrupt(err)) {
		return nil, err
	}
	rebuilt, err := stores.Open(func(dir string) error {
		if manifest == nil {
			return nil
		}
		if err := snapshot.Verify(ctx, files, manifest); err != nil {
			return err
		}
		return snapshot.Link(dir, files, manifest)
	})
	if err == nil && manifest != nil {
		if err := backup.Holds(rebuilt.Store, manifest); err != nil {
			return nil, errors.Join(err, rebuilt.Close())
		}
	}
	return rebuilt.Store, err
}

// replay applies the log from an index to its end.
func (r *replica) replay(ctx context.Context, next uint64) error {
	log, fsm := r.node.log.Group(r.id), raftfsm.NewAdapter(r.machine, raftfsm.Hooks{})
	st, _ := log.State()
	if st.First > next {
		return fmt.Errorf("its log starts at entry %d, and its files end at %d: %w", st.First, next-1, base.ErrDamaged)
	}
	_, term := r.machine.Applied()
	for next <= st.Last {
		var batch []*raft.Log
		for size := 0; next <= st.Last && size < replayBytes; next++ {
			e := new(raft.Log)
			if err := log.GetLog(next, e); err != nil {
				return err
			}
			if e.Term < term {
				return nil // a snapshot has overtaken this log, and a crash came before its removal
			}
			if size += len(e.Data) + 64; e.Type == raft.LogCommand || e.Type == raft.LogConfiguration {
				batch = append(batch, e)
			}
		}
		fsm.ApplyBatch(batch)
		r.replayed += len(batch)
		if err := cmp.Or(r.machine.Err(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (r *replica) split(s raftfsm.Split) error {
	kept := r.node.reader.newDir()
	if err := handover.Checkpoint(r.machine, kept); err != nil {
		return err
	}
	r.node.splits = append(r.node.splits, r.node.child(s.Child, int(s.At), kept))
	return nil
}

// absorb builds the merged store from the files that the replica kept of its frozen
// neighbour, or else from the neighbour itself.
func (r *replica) absorb(ctx context.Context, a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, error) {
	stores := r.node.reader.stores
	kept := filepath.Join(r.dir, fmt.Sprintf("absorb-%d-%d", uint64(a.Epoch), a.Attempt))
	if !handover.Kept(kept) {
		right := r.node.replica(ctx, a.Right)
		if right.err != nil || right.machine == nil || right.machine.Header().Frozen != a.Attempt {
			return nil, fmt.Errorf("the node lacks the data of that shard: %w", base.ErrDamaged)
		}
		kept = r.node.reader.newDir()
		if err := handover.Checkpoint(right.machine, kept); err != nil {
			return nil, err
		}
	}
	merged, err := stores.MergeKept(ctx, r.machine, kept, a.Attempt)
	if err != nil {
		return nil, err
	}
	if err := seal(merged.Union); err != nil {
		return nil, errors.Join(err, stores.Discard(merged.Store))
	}
	return merged.Store.Store, nil
}

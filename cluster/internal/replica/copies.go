package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Foresee describes what the replica holds once its log is applied through the index that it
// returns. That is all of the log, unless an entry needs files that are not here.
func (r *Replica) Foresee() (copies []recovery.Copy, through uint64, err error) {
	h := r.machine.Header()
	at, forecast := raftgroup.Position{Term: h.AppliedTerm, Index: h.AppliedIndex}, raftfsm.NewForecast(h)
	source := meta.ShardSource{Node: r.node.opts.NodeID, Group: r.ID}
	for e, err := range r.Entries(at.Index, math.MaxUint64) {
		var change *raftfsm.Command
		if err == nil && e.Type == raft.LogCommand {
			change, err = forecast.Step(e.Data)
		}
		if err != nil {
			return nil, 0, err
		}
		if change != nil && !r.hasFilesFor(change) {
			break
		}
		if change != nil && change.Kind == raftfsm.CommandSplit {
			kept := source
			kept.Kept = filepath.Join("groups", strconv.FormatUint(uint64(change.Split.Child), 10), "split")
			copies = append(copies, copyOf(kept, h, at))
			copies[len(copies)-1].Child = change.Split.Child
		}
		at, h = raftgroup.Position{Term: e.Term, Index: e.Index}, forecast.Header()
	}
	if h.M != 0 {
		copies = append(copies, copyOf(source, h, at))
	}
	return copies, at.Index, nil
}

func (r *Replica) hasFilesFor(c *raftfsm.Command) bool {
	switch c.Kind {
	case raftfsm.CommandAbsorb:
		return handover.Kept(r.frozenDir(c.Absorb.Epoch, c.Absorb.Attempt))
	case raftfsm.CommandRollback:
		return r.backup.Prepared(c.Rollback.Operation)
	}
	return true
}

func copyOf(source meta.ShardSource, h *raftfsm.Header, at raftgroup.Position) recovery.Copy {
	return recovery.Copy{Source: source, Group: h.Group, Range: h.Range,
		Age:         recovery.Age{Incarnation: h.Incarnation, Epoch: h.Epoch, Last: at},
		LastWriteMs: h.ClockMs}
}

// KeptCopies calls note for each directory that a split or merge has kept.
func (n *Manager) KeptCopies(ctx context.Context, note func(dir string, found []recovery.Copy, err error)) error {
	for _, pattern := range []string{"groups/*/split", "groups/*/*/" + frozenPrefix + "*"} {
		kept, err := fs.Glob(os.DirFS(n.opts.DataDir), pattern)
		if err != nil {
			return err
		}
		for _, dir := range kept {
			found, err := n.keptCopy(ctx, dir)
			note(dir, found, err)
		}
	}
	return nil
}

// keptCopy describes what a split or merge has kept in a directory below the data directory.
func (n *Manager) keptCopy(ctx context.Context, kept string) (copies []recovery.Copy, err error) {
	dir, private := filepath.Join(n.opts.DataDir, kept), filepath.Join(n.opts.DataDir, "survey")
	err = n.WithHandovers(ctx, func() error {
		if strings.Contains(kept, ".tmp") || !handover.Kept(dir) {
			return nil
		}
		stores := handover.Stores{Driver: n.opts.Driver, Remove: os.RemoveAll,
			NewDir: func() (string, error) { return private, os.RemoveAll(private) }}
		store, err := stores.Open(func(to string) error { return handover.Link(dir, to) })
		if err != nil {
			return err
		}
		header, err := raftfsm.HeaderIn(store.Store)
		if err == nil {
			c := copyOf(meta.ShardSource{Node: n.opts.NodeID, Kept: kept}, header,
				raftgroup.Position{Term: header.AppliedTerm, Index: header.AppliedIndex})
			name := strings.TrimSuffix(strings.TrimPrefix(kept, "groups/"), "/split")
			if child, err := strconv.ParseUint(name, 10, 64); err == nil {
				c.Child = base.GroupID(child)
			}
			copies = append(copies, c)
		}
		return errors.Join(err, stores.Discard(store))
	})
	return copies, err
}

// WithStopped opens the replica of a shard that does not run, without Raft, and calls f.
func (n *Manager) WithStopped(id base.GroupID, f func(*Replica) error) error {
	st, known := n.opts.Log.Group(id).State()
	if !known || st.Tombstoned {
		return fmt.Errorf("it was deleted: %w", base.ErrDamaged)
	}
	rec := &meta.Shard{ID: id}
	r := n.newReplica(rec,
		meta.Replica{Generation: st.Generation, ReplicaID: base.MakeReplicaID(n.opts.NodeID, st.Generation)})
	if why := r.lost(id, true); why != "" {
		return fmt.Errorf("%s: %w", why, base.ErrDamaged)
	}
	if err := r.Init(n.ctx, n.opts.Group(id), id, r.Replica, st.Generation); err != nil {
		return err
	}
	r.metrics = n.opts.Metrics.Group(id)
	defer r.closeStore()
	defer func() { _ = r.Close() }() // it fails only by raft, which was not started
	err := datadir.MissingAsCorrupt(r.openStore(rec))
	if err == nil {
		r.birth = r.machine.Header().Birth
		err = r.checkRestart()
	}
	if err != nil {
		return err
	}
	return f(r)
}

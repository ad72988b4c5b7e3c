package cluster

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
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// The copies of key groups that a node has for a recovery: its replicas, running or not, each
// with all of its log, and what splits and merges have kept.

// Copies implements recovery.Node.
func (h recoveryHost) Copies(ctx context.Context) (copies []recovery.Copy, problems []string, err error) {
	n := h.n
	v, err := n.metaView()
	if err != nil {
		return nil, nil, err
	}
	note := func(what string, found []recovery.Copy, err error) {
		if copies = append(copies, found...); err != nil {
			problems = append(problems, fmt.Sprintf("node %s cannot use %s: %v", n.opts.NodeID, what, err))
		}
	}
	for _, st := range n.log.Groups() {
		if st.Tombstoned || st.ID == base.SystemGroup || st.ID == bootGroup || h.isBeingBuilt(v, st.ID) {
			continue
		}
		var found []recovery.Copy
		err := h.withReplica(ctx, st.ID, func(r *replica) (err error) {
			found, _, err = r.foresee()
			return err
		})
		if err != nil && !isDamage(err) { // it may work next time, so an older copy must not be chosen
			return nil, nil, fmt.Errorf("reading the replica of %s: %w", st.ID, err)
		}
		note("its replica of "+st.ID.String(), found, err)
	}
	for _, pattern := range []string{"groups/*/split", "groups/*/*/" + frozenPrefix + "*"} {
		kept, err := fs.Glob(os.DirFS(n.opts.DataDir), pattern)
		if err != nil {
			return nil, nil, err
		}
		for _, dir := range kept {
			found, err := h.keptCopy(ctx, dir)
			note(dir, found, err)
		}
	}
	return copies, problems, ctx.Err()
}

func isDamage(err error) bool {
	return errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) || errors.Is(err, base.ErrIdentity)
}

// isBeingBuilt reports whether a shard of a recovery has no state here yet. Its source has it.
func (h recoveryHost) isBeingBuilt(v *meta.View, id base.GroupID) bool {
	rec := v.Shard(id)
	if rec == nil || rec.Source == nil || h.n.localReplica(rec) != nil {
		return false
	}
	snapshots, _ := fs.Glob(os.DirFS(h.n.shardDir(id)), "*/snapshots/0*") // the pattern is well formed
	return v.RunningRecovery() != nil && len(snapshots) == 0
}

// withReplica calls f with the node's replica of a shard, which it opens without Raft if it
// does not run. A replica that has left the shard map is stopped first. Nothing else starts,
// stops or deletes the replica meanwhile.
func (h recoveryHost) withReplica(ctx context.Context, id base.GroupID, f func(*replica) error) error {
	n := h.n
	for !n.claimShard(id) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("the replica is being opened: %w", base.ErrNotReady)
		case <-time.After(10 * time.Millisecond):
		}
	}
	defer n.releaseShard(id)
	if v, err := n.metaView(); err == nil && v.ShardGone(id) {
		if err := n.stopLeftover(id); err != nil {
			return err
		}
	}
	if r, err := n.replicaOf(id); err == nil {
		if err := r.healthy(); err != nil {
			return err
		}
		return f(r)
	} else if !errors.Is(err, base.ErrNoSuchShard) {
		return err
	}
	st, known := n.log.Group(id).State()
	if !known || st.Tombstoned {
		return fmt.Errorf("it was deleted: %w", base.ErrDamaged)
	}
	rec := &meta.Shard{ID: id}
	r := n.newReplica(rec, meta.Replica{Generation: st.Generation, ReplicaID: base.MakeReplicaID(n.opts.NodeID, st.Generation)})
	if why := r.lost(id, true); why != "" {
		return fmt.Errorf("%s: %w", why, base.ErrDamaged)
	}
	if err := r.Init(n.ctx, n.groupOptions(id), id, r.Replica, st.Generation); err != nil {
		return err
	}
	r.metrics = n.metrics.group(id)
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

// foresee describes what the replica holds once its log is applied through the index that it
// returns. That is all of the log, unless an entry needs files that are not here.
func (r *replica) foresee() (copies []recovery.Copy, through uint64, err error) {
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

func (r *replica) hasFilesFor(c *raftfsm.Command) bool {
	switch c.Kind {
	case raftfsm.CommandAbsorb:
		return handover.Kept(r.frozenDir(c.Absorb.Epoch, c.Absorb.Attempt))
	case raftfsm.CommandRollback:
		return r.backup.Prepared(c.Rollback.Operation)
	}
	return true
}

func copyOf(source meta.ShardSource, h *raftfsm.Header, at raftgroup.Position) recovery.Copy {
	return recovery.Copy{Source: source, Group: h.Group, Range: h.Range, Age: recovery.Age{Incarnation: h.Incarnation, Epoch: h.Epoch, Last: at}}
}

// keptCopy describes what a split or merge has kept in a directory below the data directory.
func (h recoveryHost) keptCopy(ctx context.Context, kept string) (copies []recovery.Copy, err error) {
	n := h.n
	dir, private := filepath.Join(n.opts.DataDir, kept), filepath.Join(n.opts.DataDir, "survey")
	err = n.withHandovers(ctx, func() error {
		if strings.HasSuffix(kept, ".tmp") || !handover.Kept(dir) {
			return nil
		}
		stores := handover.Stores{Driver: n.opts.Driver, Remove: os.RemoveAll, NewDir: func() (string, error) { return private, os.RemoveAll(private) }}
		store, err := stores.Open(func(to string) error { return handover.Link(dir, to) })
		if err != nil {
			return err
		}
		header, err := raftfsm.HeaderIn(store.Store)
		if err == nil {
			c := copyOf(meta.ShardSource{Node: n.opts.NodeID, Kept: kept}, header, raftgroup.Position{Term: header.AppliedTerm, Index: header.AppliedIndex})
			if child, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(kept, "groups/"), "/split"), 10, 64); err == nil {
				c.Child = base.GroupID(child)
			}
			copies = append(copies, c)
		}
		return errors.Join(err, stores.Discard(store))
	})
	return copies, err
}

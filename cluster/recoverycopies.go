package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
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
		if st.Tombstoned || st.ID == base.SystemGroup || st.ID == witness.BootGroup || h.isBeingBuilt(v, st.ID) {
			continue
		}
		var found []recovery.Copy
		err := h.withReplica(ctx, st.ID, func(r *replica.Replica) (err error) {
			found, _, err = r.Foresee()
			return err
		})
		if err != nil && !isDamage(err) { // it may work next time, so an older copy must not be chosen
			return nil, nil, fmt.Errorf("reading the replica of %s: %w", st.ID, err)
		}
		note("its replica of "+st.ID.String(), found, err)
	}
	if err := n.replicas.KeptCopies(ctx, note); err != nil {
		return nil, nil, err
	}
	return copies, problems, ctx.Err()
}

func isDamage(err error) bool {
	return errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) || errors.Is(err, base.ErrIdentity)
}

// isBeingBuilt reports whether a shard of a recovery has no state here yet. Its source has it.
func (h recoveryHost) isBeingBuilt(v *meta.View, id base.GroupID) bool {
	rec := v.Shard(id)
	if rec == nil || rec.Source == nil || h.n.localReplica(rec.ID) != nil {
		return false
	}
	snapshots, _ := fs.Glob(os.DirFS(h.n.replicas.ShardDir(id)), "*/snapshots/0*") // the pattern is well formed
	return v.RunningRecovery() != nil && len(snapshots) == 0
}

// withReplica calls f with the node's replica of a shard, which it opens without Raft if it
// does not run. A replica that has left the shard map is stopped first. Nothing else starts,
// stops or deletes the replica meanwhile.
func (h recoveryHost) withReplica(ctx context.Context, id base.GroupID, f func(*replica.Replica) error) error {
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
		if err := r.Healthy(); err != nil {
			return err
		}
		return f(r)
	} else if !errors.Is(err, base.ErrNoSuchShard) {
		return err
	}
	return n.replicas.WithStopped(id, f)
}

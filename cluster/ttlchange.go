package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/base"
)

// spreadParallel bounds the shards that are told of a changed TTL at once.
const spreadParallel = 16

// spreadTTL waits until every shard has logged the declarations of a revision, so
// that a changed TTL holds for all clients when the call that changed it returns.
func (n *Node) spreadTTL(ctx context.Context, rev base.Revision) error {
	v, err := n.metaView()
	if err != nil {
		return err
	}
	for {
		failure := n.spreadTTLOver(ctx, v, rev)
		// A child that was split off before its parent logged the change has not been asked.
		before := v
		if v.Version() < meta.VersionRescale {
			return failure
		}
		if v, err = n.system.Load().Sync(ctx); err != nil {
			return cmp.Or[error](failure, &base.Error{Cause: base.ErrOutcomeUnknown, Ordinal: -1, Hint: fmt.Sprintf(
				"the TTL or feed is recorded, but the shard map could not be confirmed (%v); declare it again", err)})
		}
		if !reshapes(before) && !reshapes(v) && slices.EqualFunc(before.Shards(), v.Shards(), func(a, b *meta.Shard) bool { return a.ID == b.ID && a.Epoch == b.Epoch }) {
			return failure
		}
		select {
		case <-ctx.Done():
		case <-time.After(n.opts.CheckInterval / 10):
		}
	}
}

// reshapes reports whether a shard may differ from its record.
func reshapes(v *meta.View) bool {
	return slices.ContainsFunc(v.RunningRescales(), func(op *meta.Rescale) bool {
		return slices.Contains([]string{meta.PhaseSplit, meta.PhaseStart, meta.PhaseFreeze, meta.PhaseThaw, meta.PhaseAbsorb}, op.Phase)
	})
}

func (n *Node) spreadTTLOver(ctx context.Context, v *meta.View, rev base.Revision) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(spreadParallel)
	for _, s := range v.Shards() {
		g.Go(func() error {
			if _, err := n.callExpiry(ctx, replica.Request{Group: s.ID, Revision: rev}); err != nil {
				return &base.Error{Cause: base.ErrOutcomeUnknown, Group: &s.ID, Ordinal: -1, Hint: fmt.Sprintf(
					"the TTL or feed is recorded, but shard %s has not confirmed it (%v); declare it again when the shard has a leader", s.ID, err)}
			}
			return nil
		})
	}
	return g.Wait()
}

// settleShard prepares a manual compaction and returns the index that replicas should
// have applied before it. Without a leader it returns 0, and less may be removed.
func (n *Node) settleShard(ctx context.Context, shard base.GroupID) uint64 {
	v, err := n.metaView()
	if err == nil && slices.ContainsFunc(v.States(), func(d *meta.Declaration) bool { return d.TTL.Used() }) {
		index, err := n.callExpiry(ctx, replica.Request{Group: shard, Settle: true})
		if err == nil {
			return index
		}
		n.logger.Warn("logging the time before a compaction", "group", shard.String(), "error", err)
	}
	// A read index needs no new entry in the log, so a full disk does not prevent it.
	ctx, cancel := context.WithTimeout(ctx, replica.CompactPatience)
	defer cancel()
	var index uint64
	err = n.onLeader(ctx, shard, func(node base.NodeID) error {
		return n.callShard(ctx, node, methodReadIndex, replica.Request{Group: shard}, &index)
	})
	if err != nil {
		n.logger.Warn("compacting without a leader's index; recently removed data may stay",
			"group", shard.String(), "error", err)
	}
	return index
}

func (n *Node) callExpiry(ctx context.Context, q replica.Request) (applied uint64, err error) {
	err = n.onLeader(ctx, q.Group, func(node base.NodeID) error { return n.callShard(ctx, node, methodExpiry, q, &applied) })
	return applied, err
}

package quota

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// The pause after a compaction is a multiple of the time that it took, or of the
// interval if that is longer. States that have not changed wait longer: only expiry or
// the end of a scan can have freed anything there.
const (
	changedPause   = 4
	unchangedPause = 30
)

// shrinker compacts the keyspaces that are over their cap, or would be with their
// buffered writes. An engine counts removed and overwritten values until it compacts, and
// may never do so for a state that takes no writes. Followers compact too, because one of
// them will be measured after a failover.
type shrinker struct {
	m     *Manager
	parts map[part]*shrunk
}

type part struct {
	shard    base.GroupID
	keyspace string
}

// shrunk is the last compaction of a part.
type shrunk struct {
	ended time.Time
	took  time.Duration
	size  size // afterwards
}

func (s *shrinker) run(ctx context.Context, v *meta.View) {
	crowded := s.m.crowded(v)
	if len(crowded) == 0 && len(s.parts) == 0 {
		return
	}
	if s.parts == nil {
		s.parts = map[part]*shrunk{}
	}
	replicas := s.m.host.Replicas()
	maps.DeleteFunc(s.parts, func(p part, _ *shrunk) bool { return replicas[p.shard] == nil })
	for id := range replicas {
		for keyspace := range crowded {
			if p := (part{id, keyspace}); s.parts[p] == nil {
				s.parts[p] = &shrunk{}
			}
		}
	}
	for p, last := range s.parts {
		idle, unit := s.m.opts.Now().Sub(last.ended), max(last.took, s.m.opts.Interval)
		if idle < changedPause*unit || ctx.Err() != nil {
			continue
		}
		r, states := replicas[p.shard], statesOf(v, func(keyspace string) bool { return keyspace == p.keyspace })
		sizes, err := sizesOf(r, states)
		if err == nil && (sizes[p.keyspace] != last.size || crowded[p.keyspace] && idle >= unchangedPause*unit) {
			s.shrink(ctx, r, p, states)
		}
		if !crowded[p.keyspace] { // it has caught up with the leader, whose compaction made room
			delete(s.parts, p)
		}
	}
}

func (s *shrinker) shrink(ctx context.Context, r Replica, p part, states []*meta.Declaration) {
	begun := s.m.opts.Now()
	var sizes shardSizes
	err := r.Shrink(ctx, states)
	if err == nil {
		sizes, err = sizesOf(r, states)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, context.Canceled) { // by a replica that closes
		s.m.opts.Logger.Warn("compacting a keyspace that is over its cap", "keyspace", p.keyspace, "group", p.shard.String(), "error", err)
	}
	ended := s.m.opts.Now()
	*s.parts[p] = shrunk{ended, ended.Sub(begun), sizes[p.keyspace]}
}

func (m *Manager) crowded(v *meta.View) map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	crowded := map[string]bool{}
	for keyspace, a := range m.accounts {
		if q := v.Quota(keyspace); q != nil && q.StoredBytes > 0 && a.size.Stored+a.size.Buffered > q.StoredBytes {
			crowded[keyspace] = true
		}
	}
	return crowded
}

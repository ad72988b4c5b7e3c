package offline

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// choose gives each key group to a replica, or to the gaps (OF2, OF3).
func (r *Reader) choose(v *meta.View, replicas []*replica) error {
	r.KeyGroups = v.Cluster().KeyGroups
	owners := r.owners(v.Cluster().Incarnation, replicas)
	shards := slices.SortedFunc(slices.Values(v.Shards()), func(a, b *meta.Shard) int { return a.Lo - b.Lo })
	used, alone := map[*replica]bool{}, len(v.Nodes()) == 1
	for _, s := range shards {
		for lo, hi := s.Lo, s.Lo; lo < s.Hi; lo = hi {
			for hi < s.Hi && owners[hi] == owners[lo] {
				hi++
			}
			rng, owner := keygroup.Range{Lo: keygroup.Group(lo), Hi: keygroup.Group(hi)}, owners[lo]
			if owner == nil {
				r.Gaps = append(r.Gaps, Gap{Range: rng, Reason: whyMissing(v, s, replicas)})
				continue
			}
			if why := whyStale(s, owner); why != "" {
				r.Gaps = append(r.Gaps, Gap{Range: rng, Reason: why, Stale: true})
			}
			if err := r.take(rng, owner.machine); err != nil {
				return err
			}
			used[owner] = true
		}
	}
	r.describe(v, used, alone)
	return nil
}

// owners returns the replica that has each key group, or nil.
func (r *Reader) owners(incarnation base.Incarnation, replicas []*replica) []*replica {
	owners := make([]*replica, r.KeyGroups)
	for _, rep := range newestOfEachShard(incarnation, replicas) {
		// Every split and merge raises the epoch of the key groups that it moves.
		for g := rep.rng.Lo; g < rep.rng.Hi && int(g) < len(owners); g++ {
			if owners[g] == nil || rep.epoch > owners[g].epoch {
				owners[g] = rep
			}
		}
	}
	return owners
}

// newestOfEachShard returns, in the order of their ids, the replicas that would win an election.
func newestOfEachShard(incarnation base.Incarnation, replicas []*replica) (out []*replica) {
	newest := map[base.GroupID]*replica{}
	for _, rep := range replicas {
		if rep.err != nil || rep.machine.Header().Incarnation != incarnation {
			continue
		}
		if best := newest[rep.id]; best == nil || rep.newest.compare(best.newest) > 0 ||
			rep.newest == best.newest && best.withoutLog {
			newest[rep.id] = rep
		}
	}
	for _, id := range slices.Sorted(maps.Keys(newest)) {
		// A split that the parent's newest log lacks was never committed.
		if parent := newest[newest[id].parent]; parent == nil || parent.epoch >= newest[id].epoch {
			out = append(out, newest[id])
		}
	}
	return out
}

func holders(s *meta.Shard) string {
	var nodes []string
	for _, r := range s.Replicas {
		nodes = append(nodes, string(r.Node))
	}
	return fmt.Sprintf("shard %s is on %s", s.ID, strings.Join(nodes, ", "))
}

func whyMissing(v *meta.View, s *meta.Shard, replicas []*replica) string {
	why := holders(s)
	for _, rep := range replicas {
		switch {
		case rep.id != s.ID:
		case rep.err != nil:
			why += fmt.Sprintf("; the replica of %s cannot be read: %v", rep.node.Node, withoutRebuilding(rep.err))
		case rep.machine.Header().Incarnation != v.Cluster().Incarnation:
			why += fmt.Sprintf("; the replica of %s and the metadata are from different sides of a rollback or recovery", rep.node.Node)
		}
	}
	return why
}

// whyStale says what shows that a replica lacks writes of the shard, or nothing.
func whyStale(s *meta.Shard, rep *replica) string {
	switch self := s.On(rep.node.Node); {
	case rep.withoutLog:
		return rep.lacksLog()
	case rep.epoch < s.Epoch:
		return fmt.Sprintf("%s; the replica of %s has missed a split or merge", holders(s), rep.node.Node)
	case rep.epoch == s.Epoch && (self == nil || self.Role != meta.RoleVoter):
		return fmt.Sprintf("%s; the replica of %s was being added or removed", holders(s), rep.node.Node)
	}
	return ""
}

func (r *Reader) describe(v *meta.View, used map[*replica]bool, alone bool) {
	replayed := 0
	for rep := range used {
		replayed += rep.replayed
	}
	r.Notes = append(r.Notes, fmt.Sprintf("read cluster %s, with %d entries that only the Raft log had; the last writes of a log may never have been acknowledged", v.Cluster().ID, replayed))
	if !alone {
		r.Notes = append(r.Notes, "a directory cannot know of writes that other nodes committed without it; "+
			"the export has every acknowledged write only if the directories are those of a majority of each shard's replicas and of the nodes, all stopped")
	}
}

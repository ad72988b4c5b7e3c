package offline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// With Options.WithoutLog, a directory whose Raft log is lost gives what its stores have flushed, and
// the metadata of its newest snapshot. All of that is among the gaps (OF3).

// readOldMetadata takes the newest snapshot of the system group that can be read, or none. A node that
// has restarted without its log has left its snapshots under an earlier generation.
func (n *node) readOldMetadata() (err error) {
	n.oldMetadata = true
	entries, _ := os.ReadDir(filepath.Join(n.Path, "system")) // it may be lost too
	var generations []uint64
	for _, e := range entries {
		if g, err := strconv.ParseUint(e.Name(), 10, 64); err == nil {
			generations = append(generations, g)
		}
	}
	slices.Sort(generations)
	for _, g := range slices.Backward(generations) {
		err := n.readMetadata(g, raft.NewInmemStore())
		if err != nil && !isDamage(err) || err == nil && n.view.Cluster() != nil {
			return err
		}
	}
	n.newest = position{}
	n.view, err = n.reader.noMetadata()
	return err
}

func (r *Reader) noMetadata() (*meta.View, error) {
	v, _, _, err := system.ReadStopped(r.newDir(), raft.NewInmemStore())
	return v, err
}

// chooseByStores is choose for metadata that are old or absent: the stores themselves say which key
// groups they have. It returns the metadata that fit them.
func (r *Reader) chooseByStores(v *meta.View, replicas []*replica) (*meta.View, error) {
	var incarnation base.Incarnation
	var unreadable []error
	for _, rep := range replicas {
		if rep.err != nil {
			unreadable = append(unreadable, fmt.Errorf("shard %s of %s: %w", rep.id, rep.node.Node, rep.err))
			continue
		}
		h := rep.machine.Header()
		r.KeyGroups, incarnation = h.M, max(incarnation, h.Incarnation)
	}
	if r.KeyGroups == 0 {
		return nil, errors.Join(fmt.Errorf("without the Raft log, no store has any data: %w", base.ErrDamaged),
			errors.Join(unreadable...))
	}
	for _, err := range unreadable {
		r.Notes = append(r.Notes, withoutRebuilding(err).Error())
	}
	owners := r.owners(incarnation, replicas)
	for lo, hi := 0, 0; lo < len(owners); lo = hi {
		for hi < len(owners) && owners[hi] == owners[lo] {
			hi++
		}
		rng := keygroup.Range{Lo: keygroup.Group(lo), Hi: keygroup.Group(hi)}
		if owners[lo] == nil {
			r.Gaps = append(r.Gaps, Gap{Range: rng, Reason: "no store that can be read has them"})
			continue
		}
		why := "the metadata that name their shard are lost or old"
		if owners[lo].withoutLog {
			why = owners[lo].lacksLog()
		}
		r.Gaps = append(r.Gaps, Gap{Range: rng, Reason: why, Stale: true})
		if err := r.take(rng, owners[lo].machine); err != nil {
			return nil, err
		}
	}
	r.OldMetadata = true
	if c := v.Cluster(); c != nil && c.Incarnation == incarnation {
		r.Notes = append(r.Notes,
			"declarations, broadcast state and operator lists are from a snapshot, and may be old")
		return v, nil
	}
	r.Notes = append(r.Notes, "the metadata are lost, and with them broadcast state, operator lists, schemas and feeds")
	return r.noMetadata()
}

func (r *replica) lacksLog() string {
	return fmt.Sprintf("the replica of shard %s on %s has no Raft log, and its store ends at entry %d",
		r.id, r.node.Node, r.newest.index)
}

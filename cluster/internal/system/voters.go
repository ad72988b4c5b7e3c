package system

import (
	"cmp"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// VoterCount is how many voters the system group should have. A node that is added to a
// single one gets no vote, because the loss of either would then stop both.
func VoterCount(v *meta.View) int {
	members, added := 0, false
	for _, rec := range v.Nodes() {
		if rec.State == meta.NodeMember {
			members, added = members+1, added || rec.Binding != 0
		}
	}
	if members == 2 && added && v.Cluster().Replication == 1 {
		return 1
	}
	return min(members, MaxSystemVoters)
}

// seat is a member of the system group as the choice of voters sees it.
type seat struct {
	node                    base.NodeID
	zone                    string
	votes, silent, draining bool
}

// chooseVoters returns who should vote next. It spreads count voters over the zones and
// otherwise keeps the present ones. A node without a zone is a zone of its own.
func chooseVoters(seats []seat, count int) map[base.NodeID]bool {
	free := slices.DeleteFunc(slices.Clone(seats), func(s seat) bool { return s.draining || s.silent && !s.votes })
	chosen, inZone := map[base.NodeID]bool{}, map[string]int{}
	cost := func(s seat) int {
		if s.votes {
			return 2 * inZone[s.zone]
		}
		return 2*inZone[s.zone] + 1
	}
	var promoted []base.NodeID
	degraded := false
	for len(chosen) < count && len(free) > 0 {
		best := slices.MinFunc(free, func(a, b seat) int { return cmp.Compare(cost(a), cost(b)) })
		free = slices.DeleteFunc(free, func(s seat) bool { return s == best })
		chosen[best.node], degraded = true, degraded || best.silent
		if best.zone != "" {
			inZone[best.zone]++
		}
		if !best.votes {
			promoted = append(promoted, best.node)
		}
	}
	if last := len(promoted) - 1; last >= 0 && degraded && len(chosen)%2 == 0 { // it would only raise the quorum
		delete(chosen, promoted[last])
		promoted = promoted[:last]
	}
	short := len(chosen) < min(count, safeVoters)
	for _, s := range seats {
		if s.votes && (len(promoted) > 0 || short && !s.silent) { // promote before demote
			chosen[s.node] = true
		}
	}
	return chosen
}

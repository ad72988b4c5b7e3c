package rescale

import (
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
)

// A shard may lose its quorum in the middle of its move. An operation that replans then
// suspends that move and plans the others again. It still holds the shard (RS1).

// suspendWithoutQuorum follows a failed step of the running move. An election is no reason
// to suspend it, or several replicas would be copied at once.
func (s *step) suspendWithoutQuorum(facts *Facts) {
	m := s.spec.Moves[s.spec.Next]
	if facts == nil || !replans(s.op.Kind) || s.spec.Aborted != "" || s.v.Version() < meta.Version4 || hasQuorum(s.v.Shard(m.Shard), facts) == nil {
		return
	}
	s.spec.Suspended, s.spec.Moving = append(slices.Clone(s.spec.Suspended), m), false
	s.spec.Moves = s.spec.Moves[:s.spec.Next] // the others may lead to the node that has just failed
}

// resume makes a suspended move the running one.
func (s *step) resume(i int) {
	s.spec.Moves, s.spec.Moving = slices.Insert(slices.Clone(s.spec.Moves), s.spec.Next, s.spec.Suspended[i]), true
	s.spec.Suspended = slices.Delete(slices.Clone(s.spec.Suspended), i, i+1)
}

// retrySuspended follows the last planned move. It plans for the shards that were left out,
// and resumes a move whose shard has confirmed its quorum.
func (s *step) retrySuspended(survey Reply, confirmations []Reply) {
	if !s.succeeded([]Reply{survey}) {
		return
	}
	moves, stuck := s.replan(survey.Facts)
	if len(moves) > 0 {
		s.addMoves(moves)
	}
	if i := slices.IndexFunc(confirmations, func(r Reply) bool { return r.Err == nil }); i >= 0 {
		s.resume(i)
		return
	}
	if len(moves) > 0 {
		return
	}
	for _, m := range s.spec.Suspended {
		stuck = append(stuck, hasQuorum(s.v.Shard(m.Shard), survey.Facts))
	}
	if s.waiting = strings.Join(hints(stuck), "; "); s.waiting == "" {
		s.waiting = unfinished(confirmations)
	}
}

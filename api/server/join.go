package server

import (
	"fmt"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/internal/state/ttl"
)

func isJoin(m *keelstatepb.Mutation) bool {
	return m.GetOp() == keelstatepb.MutationOp_MUTATION_OP_JOIN || m.GetOp() == keelstatepb.MutationOp_MUTATION_OP_JOIN_CHECKED
}

// joinElements encodes the records of a join as the elements of its mutation.
func joinElements(m *keelstatepb.Mutation) ([][]byte, error) {
	if !isJoin(m) || len(m.Elements)+len(m.NullElements) > 0 {
		return nil, atMutation(m, base.Invalid("records", "only a join has records, and it has no elements"))
	}
	out := make([][]byte, len(m.Records))
	for i, w := range m.Records {
		r := joinfmt.Record{Value: w.GetValue(),
			Flags: flagIf(w.GetRight(), joinfmt.Right) | flagIf(w.GetRetract(), joinfmt.Retract) | flagIf(w.GetOuter(), joinfmt.Outer)}
		if w.GetMustMatch() {
			if !w.GetRetract() || m.GetOp() != keelstatepb.MutationOp_MUTATION_OP_JOIN_CHECKED {
				return nil, atMutation(m, base.Invalid(fmt.Sprintf("records[%d].must_match", i), "set it only on a retraction in MUTATION_OP_JOIN_CHECKED"))
			}
			r.Flags |= joinfmt.MustMatch
		}
		if w.GetEventTimeMs() > ttl.MaxEventTimeMs {
			return nil, atMutation(m, base.Invalid(fmt.Sprintf("records[%d].event_time_ms", i), "use milliseconds since 1970, up to the year 9999"))
		}
		if w.EventTimeMs != nil {
			r.Timestamp = ttl.EventTimestamp(w.GetEventTimeMs())
		}
		out[i] = r.Append(make([]byte, 0, 8+len(r.Value)))
	}
	return out, nil
}

func flagIf(set bool, f joinfmt.Flags) joinfmt.Flags {
	if set {
		return f
	}
	return 0
}

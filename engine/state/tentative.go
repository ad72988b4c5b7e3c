package state

import (
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// tentativeSequence is above all stored ones, so that new elements end a list.
const tentativeSequence = 1 << 63

// Tentative makes a query answer as if mutations of its state and key had been applied, and return its read set.
// So a client reads its own writes to any kind of state before it commits them.
type Tentative struct {
	Mutations []Mutation
	// ClockMs is set by the shard.
	ClockMs uint64
}

func validateTentative(d *Declaration, q *Query) error {
	if d.Kind >= KindBranched || q.Groups != nil {
		return base.Invalid("tentative", "use it for one key of a value, list, map, reducing or aggregating state")
	}
	if n := len(q.Tentative.Mutations); n > MaxRequestMutations {
		return tooLarge("tentative.mutations", n, MaxRequestMutations)
	}
	for i := range q.Tentative.Mutations {
		if m := &q.Tentative.Mutations[i]; string(m.Key) != string(q.Key) || m.Op.IsJoin() || m.Op == OpWatermark {
			return at("tentative.mutations", i, base.Invalid("", "use the query's key, and no join or watermark"))
		}
	}
	return nil
}

func (l Layout) readTentative(r engine.Reader, d *Declaration, q *Query) (Answer, error) {
	stored := &recorder{Reader: r}
	tx := engine.NewTxn(stored, func(engine.FamilyID) engine.MergeKind { return l.FamilyOptions(d).Merge })
	visible := engine.Reader(tx)
	if u, expiring := r.(*Unexpired); expiring { // the mutations must refresh nothing
		stored.Reader, visible = u.Below, &Unexpired{Below: tx, Horizon: u.Horizon, Met: u.Met}
	}
	clockMs := q.Tentative.ClockMs
	for i, m := range q.Tentative.Mutations {
		m.Group = q.Group
		if err := l.Apply(tx, d, &m, Stamp{Sequence: tentativeSequence + uint64(i), ClockMs: clockMs}); err != nil {
			return Answer{}, at("tentative.mutations", i, err)
		}
		if n := len(tx.Batch().Bytes()); n > MaxMergeBytes {
			return Answer{}, tooLarge("tentative.mutations", n, MaxMergeBytes)
		}
	}
	if q.Kind == QueryAccumulator && d.Function == ClientFunction { // the client is about to add to it
		visible = d.Live(visible, clockMs)
	}
	plain := *q
	plain.Tentative = nil
	a, err := l.Read(visible, d, &plain)
	if err == nil {
		a.ReadSet, err = stored.ranges.encode(d.Live(stored.Reader, clockMs), d, l.keyPrefix(nil, q.Group, q.Key))
	}
	return a, err
}

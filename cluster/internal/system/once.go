package system

import (
	"context"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Change is a transaction that must not be built again once it has been applied.
type Change struct {
	Txn broadcast.Txn
	// ID is the number of the record that it is about.
	ID uint64
	// Applied says whether a later view shows its effect.
	Applied func(*meta.View) bool
}

// UpdateOnce is Update that looks for the changes of unknown outcome before it builds another.
// It returns the ID of the change that took effect. The changes of one call must exclude each
// other by their conditions, because an earlier one may still arrive.
func (s *System) UpdateOnce(ctx context.Context, build func(*meta.View) (Change, error)) (uint64, error) {
	var change Change
	var doubted []Change
	var refusal error
	_, err := s.update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		if i := slices.IndexFunc(doubted, func(c Change) bool { return c.Applied(v) }); i >= 0 {
			change = doubted[i]
			return broadcast.Txn{}, nil
		}
		change, refusal = build(v)
		return change.Txn, refusal
	}, func() { doubted = append(doubted, change) })
	switch {
	case err == nil:
		return change.ID, nil
	case refusal == nil && len(doubted) > 0:
		return 0, &base.Error{Cause: base.ErrOutcomeUnknown, Ordinal: -1, Hint: fmt.Sprintf(
			"the request was sent but not confirmed (%v); check whether it took effect before you repeat it", err)}
	}
	return 0, err
}

package system

import (
	"context"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// Declared is a state after Declare.
type Declared struct {
	*meta.Declaration
	Feed    feed.Settings
	Created bool
	// At is a revision that has the state and its feed.
	At base.Revision
}

// Declare declares a state with its feed. Without mayChange, it fails with base.ErrPermission
// unless they exist as they are wanted.
func (s *System) Declare(ctx context.Context, want meta.Declaration, settings feed.Settings, mayChange bool) (out Declared, err error) {
	// A new feed follows its state in a transaction of its own, and its id is read back.
	for again := true; again && err == nil; {
		var created bool
		out.At, err = s.Update(ctx, func(v *meta.View) (txn broadcast.Txn, err error) {
			txn, out.Declaration, created, err = meta.DeclareWithFeedTxn(v, want, settings)
			if again = settings.On() && !meta.Empty(txn); err == nil && !settings.Remove {
				out.Feed, err = v.Feed(out.Declaration)
			}
			if err == nil && !mayChange && !meta.Empty(txn) {
				return broadcast.Txn{}, base.ErrPermission
			}
			return txn, err
		})
		out.Created = out.Created || created
	}
	return out, err
}

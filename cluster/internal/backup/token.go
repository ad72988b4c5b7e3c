package backup

import (
	"context"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

const maxTokenBytes = 64

type tokenKey struct{}

// WithToken names the request for a checkpoint or rollback that is made with the context.
func WithToken(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, tokenKey{}, token)
}

func tokenOf(ctx context.Context) (string, error) {
	token, _ := ctx.Value(tokenKey{}).(string)
	if len(token) > maxTokenBytes {
		return "", base.Invalid("token", "use at most 64 bytes")
	}
	return token, nil
}

// startedCheckpoint returns the number of the one that a request has started, if it can still be of use, or else 0.
func startedCheckpoint(v *meta.View, token string, savepoint bool) uint64 {
	for _, c := range v.Checkpoints() {
		useless := c.Phase == meta.CheckpointFailed || c.Phase == meta.CheckpointDeleting
		if token != "" && c.Token == token && c.Savepoint == savepoint && !useless {
			return c.Number
		}
	}
	return 0
}

// startedRollback returns the operation that a request has started, or 0.
func startedRollback(v *meta.View, start meta.RollbackStart) uint64 {
	for _, op := range v.Operations() {
		r := v.Rollback(op.ID)
		if r != nil && start.Token != "" && r.Token == start.Token && r.Checkpoint == start.Checkpoint {
			return op.ID
		}
	}
	return 0
}

package bulk

import (
	"context"
	"errors"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// quotaWait bounds the question for a keyspace's quota.
const quotaWait = time.Second

// errAdvancing marks the timeout of a step that has done some of its work.
var errAdvancing = errors.New("the import is slow")

// patiently runs a step that may be repeated, and does so while it advances or a quota's rate holds it back.
func (im *Importer) patiently(ctx context.Context, do func(context.Context) error) error {
	for {
		attempt, cancel := step(ctx, im.Patience)
		err := do(attempt)
		cancel()
		e, ok := errors.AsType[*keel.Error](err)
		throttled := ok && e.Throttled()
		if !throttled && !errors.Is(err, errAdvancing) || ctx.Err() != nil || im.Patience == 0 {
			return err
		}
		if throttled {
			im.noteThrottling()
		}
	}
}

// noteRate says at once that a keyspace has a rate. Without an answer, the first long wait does.
func (im *Importer) noteRate(ctx context.Context, keyspace string) {
	ctx, cancel := context.WithTimeout(ctx, quotaWait)
	defer cancel()
	quotas, _ := im.Client.Quotas(ctx, keyspace)
	if slices.ContainsFunc(quotas, func(q keel.Quota) bool {
		return q.Limits.MutationsPerSecond > 0 || q.Limits.BytesPerSecond > 0
	}) {
		im.noteThrottling()
	}
}

func (im *Importer) noteThrottling() {
	if !im.throttled.Swap(true) {
		im.Note("a quota limits the rate of writes, so the import may wait; see keelctl quota list")
	}
}

package bulk

import (
	"context"
	"errors"

	keel "github.com/keelstate/keelstate/client"
)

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
		if throttled && !im.throttled.Swap(true) {
			im.Note("a quota slows the import, which continues; see keelctl quota list")
		}
	}
}

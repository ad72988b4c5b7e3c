// Package bulk imports and exports state as JSON Lines and CSV, as a stream.
// docs/formats/bulk-data.md describes the files and the progress markers.
//
// It must not know: flags, files or the terminal.
//
// Concurrency: an Importer or Exporter belongs to one goroutine, except for its counters.
package bulk

import (
	"context"
	"time"
)

// step bounds one exchange with the cluster. A limit of 0 is none.
func step(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, limit)
}

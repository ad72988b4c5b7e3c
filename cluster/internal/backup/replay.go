package backup

import (
	"context"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/snapshot"
)

// ReplayChangelog brings a store with a manifest's files to the manifest's barrier. dir
// holds the segments of its changelog, if it has one.
func ReplayChangelog(ctx context.Context, store engine.Store, m *snapshot.Manifest, dir string) error {
	return replayChangelog(ctx, store, m, dir)
}

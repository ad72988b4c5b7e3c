// Package lostlog finds that a node's Raft log is gone, and words the remedies for a node without peers.
//
// It must not know the network or the cluster's metadata.
//
// Concurrency: it has no state.
package lostlog

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// ErrGone is a Raft log of which no file is left. It wraps base.ErrDamaged.
var ErrGone = fmt.Errorf("the raft log is gone: %w", base.ErrDamaged)

// IsGone reports whether the log's directory holds nothing of a log.
func IsGone(files vfs.FS, dir string) (bool, error) {
	names, err := files.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("looking for the raft log: %w", err)
	}
	ofLog := func(name string) bool { return name != "LOCK" && !datadir.MadeByVolume(name) }
	return !slices.ContainsFunc(names, ofLog), nil
}

// NoPeerToRebuild adds the remedies to the damage of a lone node's log. It returns nil for other errors.
func NoPeerToRebuild(dataDir string, damage error) error {
	last := "save what its stores hold with `keelstate-node export --partial --from %s`"
	switch {
	case errors.Is(damage, raftlog.ErrTruncated):
		last = "accept the loss of the newest writes with `keelstate-node accept-data-loss --data-dir %s`"
	case !errors.Is(damage, base.ErrCorrupt) && !errors.Is(damage, base.ErrDamaged):
		return nil
	}
	return fmt.Errorf("%w; this node has no peer to rebuild it from: put the complete log back, "+
		"restore a checkpoint, or "+last, damage, dataDir)
}

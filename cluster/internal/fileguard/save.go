package fileguard

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keelstate/keelstate/internal/vfs"
)

// stop ends the node for a loss that cannot be repaired, and saves its state (FG2).
func (g *Guard) stop(loss error) error {
	g.writing.Store(true)
	log := g.node.RaftLog()
	if g.moved() {
		loss = fmt.Errorf("%w; put it back, or start the node with its new path", loss)
		log.Abandon(loss)
		return loss
	}
	dir, err := g.newPlace()
	if err != nil {
		loss = fmt.Errorf("%w; and the node's state cannot be saved: %w", loss, err)
		log.Abandon(loss)
		return loss
	}
	loss = fmt.Errorf("%w; if no other node has its data, run: keelstate-node export --partial --from %s", loss, dir)
	log.Abandon(loss)
	g.opts.Logger.Error("saving the node's state before it exits; do not interrupt this", "cause", loss, "dir", dir)
	if err := g.save(dir); err != nil {
		g.opts.Logger.Error("a part of the node's state could not be saved", "dir", dir, "error", err)
	}
	return loss
}

// moved says that the data directory is whole somewhere else, or on a volume that was unmounted.
func (g *Guard) moved() bool {
	return vfs.Displaced(g.dir, g.opts.DataDir) && !vfs.Unlinked(g.dir) && !vfs.Unlinked(g.lock)
}

// newPlace makes a directory in the data directory, which may be the only durable volume. If that is
// gone it prefers a place beside it, and leaves the path free for an empty directory.
func (g *Guard) newPlace() (string, error) {
	name := fmt.Sprintf("saved-%d", time.Now().UnixMilli())
	if vfs.Displaced(g.dir, g.opts.DataDir) {
		if dir := filepath.Clean(g.opts.DataDir) + "." + name; vfs.MkdirAllDurable(vfs.OS, dir, 0o750) == nil {
			return dir, nil
		}
	}
	dir := filepath.Join(g.opts.DataDir, name)
	return dir, vfs.MkdirAllDurable(vfs.OS, dir, 0o750)
}

// save writes a data directory without a Raft log. One part that fails does not cost the others.
func (g *Guard) save(dir string) error {
	errs := []error{g.node.SaveIdentity(dir)}
	if s := g.node.SystemReplica(); s != nil {
		errs = append(errs, s.SaveTo(dir))
	}
	for _, r := range g.node.RunningReplicas() {
		if err := r.SaveStore(dir); err != nil {
			errs = append(errs, fmt.Errorf("shard %s: %w", r.ID, err))
		}
	}
	return errors.Join(errs...)
}

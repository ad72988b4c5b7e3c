package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	// holdTime is what a coordinator has for its last survey and the commit, twice over.
	holdTime    = 4 * time.Minute
	holdFile    = "HOLD"
	holdVersion = 1
)

// hold keeps a node's replicas as they were surveyed (RC4), until the node has seen the
// recovery or the coordinator has evidently given up.
type hold struct {
	// Incarnation is the one that the recovery begins, or lower. 0 releases a hold.
	Incarnation base.Incarnation `json:"incarnation"`
	Muted       []base.GroupID   `json:"muted,omitempty"`
	until       time.Time
	// loaded says that it is from before the node's start.
	loaded bool
}

// storedHold is the content of the file (docs/formats/recovery.md).
type storedHold struct {
	Version int `json:"version"`
	hold
}

func (h hold) covers(v *meta.View) bool { return h.Incarnation > v.Cluster().Incarnation }

func (m *Manager) held() hold {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.hold
}

// Holds reports whether the node must not start, stop or delete its replica of a shard yet. After a
// restart, the shards that the recovery keeps must run again, and the muted ones must not.
func (m *Manager) Holds(v *meta.View, shard base.GroupID) bool {
	h := m.held()
	return h.covers(v) && (!h.loaded || v.Shard(shard) == nil || slices.Contains(h.Muted, shard))
}

func parseHold(raw []byte) (hold, error) {
	var stored storedHold
	switch err := json.Unmarshal(raw, &stored); {
	case err != nil:
		return hold{}, fmt.Errorf("%w: %w", base.ErrCorrupt, err)
	case stored.Version != holdVersion:
		return hold{}, fmt.Errorf("it has version %d: %w", stored.Version, base.ErrFormatVersion)
	}
	return stored.hold, nil
}

// LoadHold reads the hold of the node's last run. It must precede the start of any replica.
func (m *Manager) LoadHold() error {
	path := filepath.Join(m.opts.DataDir, holdFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var h hold
	if err == nil {
		h, err = parseHold(raw)
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w; delete the file once no keelctl cluster recover runs", path, err)
	}
	h.until, h.loaded = time.Now().Add(holdTime), true
	m.opts.Logger.Warn("a recovery was about to start; some shards stay closed until it has or is given up",
		"shards", h.Muted)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.hold = h
	return nil
}

func (m *Manager) setHold(h hold) error {
	m.holding.Lock()
	defer m.holding.Unlock()
	return m.replaceHold(h, func(shard base.GroupID) bool { return slices.Contains(h.Muted, shard) })
}

// replaceHold needs m.holding.
func (m *Manager) replaceHold(h hold, staysMuted func(base.GroupID) bool) error {
	if err := m.storeHold(h); err != nil {
		return err
	}
	h.until = time.Now().Add(holdTime)
	m.mu.Lock()
	before := m.mu.hold
	m.mu.hold = h
	m.mu.Unlock()
	for _, shard := range slices.Concat(before.Muted, h.Muted) {
		m.host.Mute(shard, staysMuted(shard))
	}
	return nil
}

func (m *Manager) storeHold(h hold) error {
	path := filepath.Join(m.opts.DataDir, holdFile)
	if h.Incarnation == 0 { // a file that returns after a power loss expires again
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if !m.storesHolds() {
		return m.host.LockVersion(meta.Version4)
	}
	raw, err := json.Marshal(storedHold{holdVersion, h})
	if err == nil { // the metadata may be ahead of the directory's identity
		err = m.host.LockVersion(meta.Version5)
	}
	if err != nil {
		return err
	}
	return datadir.WriteFileDurably(path, raw)
}

func (m *Manager) storesHolds() bool {
	s, err := m.host.System()
	if err != nil {
		return false
	}
	v, err := s.View()
	return err == nil && v.Cluster() != nil && v.Version() >= meta.Version5
}

// endHold ends a hold whose recovery is in the metadata, or whose time is over. Only current metadata
// can show that: a node that is cut off may have missed the recovery.
func (m *Manager) endHold(ctx context.Context) {
	h := m.held()
	s, err := m.host.System()
	if h.Incarnation == 0 || err != nil {
		return
	}
	if v, err := s.View(); err != nil || v.Cluster() == nil || h.covers(v) && time.Now().Before(h.until) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	v, err := s.Sync(ctx)
	if err != nil || s.Note() != nil { // no restart may know less than this view
		return
	}
	m.holding.Lock()
	defer m.holding.Unlock()
	if !m.held().until.Equal(h.until) {
		return
	}
	if err := m.replaceHold(hold{}, v.ShardGone); err != nil {
		m.opts.Logger.Warn("ending the hold of a recovery", "error", err)
	}
}

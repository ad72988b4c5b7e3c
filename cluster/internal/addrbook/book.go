package addrbook

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
)

// Book keeps the last known Raft addresses of the other nodes in the
// file PEERS, so that a node finds its peers again before it has the metadata.
// An address is a hint: the handshake proves who answers.
type Book struct {
	path string
	// alone says that the file was read and lists nobody: all peers were removed.
	alone bool
	// atStart is what the file held. It can be newer than the metadata of a restarted node.
	atStart map[base.NodeID]string
	heard   heardAddresses
	mu      sync.Mutex
	m       map[base.NodeID]string
}

type peersFile struct {
	Version int                    `json:"version"`
	Peers   map[base.NodeID]string `json:"peers"`
}

// Open reads the file in a data directory, if there is one.
func (b *Book) Open(dir string) error {
	b.path = filepath.Join(dir, "PEERS")
	b.m = map[base.NodeID]string{}
	raw, err := os.ReadFile(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading peers: %w", err)
	}
	var f peersFile
	// A file that cannot be read costs only hints: gossip brings them again.
	if json.Unmarshal(raw, &f) == nil && f.Version == 1 && f.Peers != nil {
		b.m, b.atStart, b.alone = f.Peers, f.Peers, len(f.Peers) == 0
	}
	return nil
}

// Get returns the last known address of a node.
func (b *Book) Get(n base.NodeID) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a, ok := b.m[n]
	return a, ok
}

// All returns every known address.
func (b *Book) All() map[base.NodeID]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.m)
}

// Learn adds and forgets addresses, and writes the file if anything is new.
func (b *Book) Learn(peers map[base.NodeID]string, forget ...base.NodeID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(b.m)
	maps.Copy(next, peers)
	for _, node := range forget {
		delete(next, node)
	}
	if maps.Equal(next, b.m) {
		return nil
	}
	b.m = next
	raw, err := json.Marshal(peersFile{Version: 1, Peers: next})
	if err != nil {
		return err
	}
	return datadir.WriteFileDurably(b.path, raw)
}

// Alone reports whether the file was read and lists nobody: all peers were removed.
func (b *Book) Alone() bool { return b.alone }

// AtStart returns the address that the file held for a node when it was opened.
func (b *Book) AtStart(node base.NodeID) (string, bool) {
	addr, ok := b.atStart[node]
	return addr, ok
}

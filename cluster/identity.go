package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// identityVersion is the version of a new IDENTITY file (docs/formats/identity.md).
// Finalizing an upgrade raises it to the cluster version.
const identityVersion = 1

// Identity binds a data directory to a node, a disk and, once founded or
// admitted, a cluster. It is stored in the file IDENTITY of the data directory.
type Identity struct {
	Version int            `json:"version"`
	Node    base.NodeID    `json:"node"`
	Disk    base.DiskID    `json:"disk"`
	Engine  string         `json:"engine"`
	Cluster base.ClusterID `json:"cluster,omitempty"`
	// SystemGeneration is the generation of this node's system-group replica; 0
	// before the node is a member.
	SystemGeneration uint64 `json:"systemGeneration,omitempty"`
	// Binding is that of the node's record when this directory was admitted.
	Binding uint64 `json:"binding,omitempty"`
	// RaftLog is the random id that the node's Raft log must also carry: a log
	// that was lost or exchanged is recognised by it (R3).
	RaftLog string `json:"raftLog,omitempty"`
	// Boots counts the starts on this data directory. The Raft log counts too,
	// first: a log that has counted less is an older copy that was put back, and
	// what was promised since is not in it (R3, B08).
	Boots uint64 `json:"boots,omitempty"`
	// Rejoin says that the system-group replica of SystemGeneration is not yet
	// known to be a member: the node asks for it until it is (R3).
	Rejoin bool `json:"rejoin,omitempty"`
	// Replicas holds the highest generation of each shard that this node ever
	// created, written before the replica exists: a replica that is listed but
	// has no log was lost, not new (R3).
	Replicas map[base.GroupID]uint64 `json:"replicas,omitempty"`
	// Founding is what `cluster init` was asked for, kept on the founding node
	// until the cluster's record holds it.
	Founding *FoundSpec `json:"founding,omitempty"`
	// Removed says that the node has learned of its removal. Removed nodes that restart
	// together could otherwise serve as the cluster that they remember.
	Removed bool `json:"removed,omitempty"`
	// History is the boot history as of the latest start, for when its own file is
	// lost.
	History ancestry.History `json:"history,omitzero"`
}

type identityFile struct {
	Identity json.RawMessage `json:"identity"`
	CRC32C   uint32          `json:"crc32c"`
}

func randomID() string {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(fmt.Sprintf("reading random bytes: %v", err)) // crypto/rand never fails on Linux
	}
	return hex.EncodeToString(b[:])
}

// ValidateNodeID checks the form of a node id.
func ValidateNodeID(id base.NodeID) error {
	if id == "" || len(id) > 63 || strings.ContainsAny(string(id), "/ \t\n,=") {
		return base.Invalid("node-id", "use 1 to 63 characters without '/', ',', '=' or spaces")
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// identityCopy is the second copy of the IDENTITY file, written after it. A node
// whose identity is damaged could not come back by itself: every promise is bound
// to it, and nobody else has it.
const identityCopy = "IDENTITY.copy"

// openIdentity reads the IDENTITY file of dir, or its copy where the file is
// damaged, or writes a new one if dir holds nothing. A directory that holds data
// but no identity, or that of another node or engine, is refused.
func openIdentity(dir string, node base.NodeID, engine string) (*Identity, error) {
	path := filepath.Join(dir, "IDENTITY")
	raw, err := os.ReadFile(path)
	if _, cerr := os.Stat(filepath.Join(dir, identityCopy)); cerr == nil && errors.Is(err, fs.ErrNotExist) {
		err = nil // as if it were empty: it is restored from the copy
	}
	if errors.Is(err, fs.ErrNotExist) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("reading data directory %s: %w", dir, err)
		}
		for _, e := range entries {
			if e.Name() != "LOCK" && !datadir.MadeByVolume(e.Name()) &&
				!datadir.FreshVolume(filepath.Join(dir, e.Name())) &&
				!strings.HasPrefix(e.Name(), "IDENTITY.tmp") && !strings.HasPrefix(e.Name(), identityCopy+".tmp") {
				return nil, &base.Error{Cause: base.ErrIdentity, Field: "data-dir", Ordinal: -1,
					Hint: fmt.Sprintf("%s holds %q but no IDENTITY file; use an empty directory, or restore the file", dir, e.Name())}
			}
		}
		id := &Identity{Version: identityVersion, Node: node, Disk: base.DiskID(randomID()), Engine: engine}
		return id, id.save(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("reading identity: %w", err)
	}
	id, err := parseIdentity(raw)
	if errors.Is(err, base.ErrCorrupt) {
		id, err = fromCopy(dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	if id.Node != node {
		return nil, &base.Error{Cause: base.ErrIdentity, Field: "node-id", Ordinal: -1,
			Hint: fmt.Sprintf("%s belongs to node %q, not %q; start with --node-id %s or another --data-dir", dir, id.Node, node, id.Node)}
	}
	if id.Engine != engine {
		return nil, &base.Error{Cause: base.ErrIdentity, Field: "engine", Ordinal: -1,
			Hint: fmt.Sprintf("%s was written with --engine %s, not %s; the engine of a cluster never changes", dir, id.Engine, engine)}
	}
	return id, nil
}

// fromCopy reads the copy of a damaged identity and makes the file whole again.
// Both are written one after the other, the file first: a copy that is valid is
// the newest, or the file is.
func fromCopy(dir string, damage error) (*Identity, error) {
	raw, err := os.ReadFile(filepath.Join(dir, identityCopy))
	if err != nil {
		return nil, fmt.Errorf("%w; its copy: %v", damage, err)
	}
	id, err := parseIdentity(raw)
	if err != nil {
		return nil, fmt.Errorf("%w; its copy too: %w", damage, err)
	}
	return id, id.save(dir)
}

func parseIdentity(raw []byte) (*Identity, error) {
	var f identityFile
	if err := json.Unmarshal(raw, &f); err != nil {
		return nil, fmt.Errorf("parsing: %v: %w", err, base.ErrCorrupt)
	}
	if crc32.Checksum(f.Identity, castagnoli) != f.CRC32C {
		return nil, fmt.Errorf("checksum mismatch: %w", base.ErrCorrupt)
	}
	var v struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(f.Identity, &v); err != nil {
		return nil, fmt.Errorf("parsing: %v: %w", err, base.ErrCorrupt)
	}
	if v.Version > formatVersion {
		return nil, upgrade.NewerVersion(v.Version, formatVersion)
	}
	if v.Version < identityVersion {
		return nil, fmt.Errorf("version %d: %w", v.Version, base.ErrFormatVersion)
	}
	id := &Identity{}
	if err := json.Unmarshal(f.Identity, id); err != nil {
		return nil, fmt.Errorf("parsing: %v: %w", err, base.ErrCorrupt)
	}
	if id.Node == "" || id.Disk == "" {
		return nil, fmt.Errorf("node or disk is empty: %w", base.ErrCorrupt)
	}
	return id, nil
}

func (id *Identity) encode() ([]byte, error) {
	body, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(identityFile{Identity: body, CRC32C: crc32.Checksum(body, castagnoli)})
	return append(raw, '\n'), err
}

// save writes the identity durably, and its copy after it.
func (id *Identity) save(dir string) error {
	raw, err := id.encode()
	if err != nil {
		return fmt.Errorf("encoding identity: %w", err)
	}
	failpoint.Hit("cluster.identity.before-save")
	if err := datadir.WriteFileDurably(filepath.Join(dir, "IDENTITY"), raw); err != nil {
		return err
	}
	failpoint.Hit("cluster.identity.before-copy")
	err = datadir.WriteFileDurably(filepath.Join(dir, identityCopy), raw)
	failpoint.Hit("cluster.identity.saved")
	return err
}

// Identity returns a copy of the node's identity.
func (n *Node) Identity() Identity {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.identity
}

// changeIdentity applies change to the identity and makes it durable before it
// counts.
func (n *Node) changeIdentity(change func(*Identity)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	next := n.mu.identity
	next.Replicas = maps.Clone(next.Replicas)
	change(&next)
	if err := next.save(n.opts.DataDir); err != nil { // small, rare; under the lock so that two changes cannot cross
		return err
	}
	n.mu.identity = next
	return nil
}

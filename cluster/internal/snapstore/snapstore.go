package snapstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/vfs"
	"github.com/keelstate/keelstate/snapshot"
)

// Store is the local snapshot store of one shard replica. What goes through
// Raft's sink and streams is the shard manifest alone; the files lie beside it.
//
// Layout below dir (docs/formats/replica-directory.md):
//
//	incoming/<sha256 of the manifest>/   files made or fetched, not yet a snapshot
//	snapshots/<id>/META                  Raft's metadata, checksummed JSON
//	snapshots/<id>/MANIFEST              the shard manifest
//	snapshots/<id>/files/                its files
//
// A snapshot becomes visible by one rename of its directory, after everything
// in it is durable: it is whole or not there (B21).
type Store struct {
	dir    string
	logger *slog.Logger
	Hashes *snapshot.HashCache
	// HashesLate, if set, says whether a new snapshot may have unhashed files.
	HashesLate func() bool
	// remove takes a directory away, for good.
	remove func(path string) error

	// mu also keeps a snapshot from being removed while the snapshots are listed.
	mu struct {
		sync.Mutex
		// readers counts the open streams by snapshot. Raft keeps one open until a peer has
		// fetched the files, or this replica has installed them.
		readers map[string]int
		// published is the snapshot that was made last, which Raft may be about to install. It
		// need not be the newest: that may be one whose restore failed.
		published string
		// unsynced says that a power loss may still take it, so the older ones must stay.
		unsynced bool
		// busy counts the fetches that run, by directory name. One that has ended stays with 0,
		// because it may have left files.
		busy map[string]int
		// sentAs has, by snapshot, the checksum of its manifest with all files hashed.
		sentAs map[string]string
		// lastMs is the largest time in an id so far.
		lastMs int64
	}
}

const (
	snapMetaVersion = 1
	// retainSnapshots is how many newest snapshots are kept.
	retainSnapshots = 1
	// MaxManifestBytes bounds a manifest from Raft's stream.
	MaxManifestBytes = 16 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type snapMetaFile struct {
	Meta   json.RawMessage `json:"meta"`
	CRC32C uint32          `json:"crc32c"`
}

type snapMeta struct {
	Version        int                `json:"version"`
	Raft           *raft.SnapshotMeta `json:"raft"`
	ManifestSHA256 string             `json:"manifestSha256"`
}

// Open opens the snapshots of a replica's directory; remove is called with
// the directories that go.
func Open(dir string, logger *slog.Logger, remove func(path string) error) (*Store, error) {
	s := &Store{dir: dir, logger: logger, Hashes: snapshot.NewHashCache(), remove: remove}
	s.mu.readers = map[string]int{}
	s.mu.busy = map[string]int{}
	s.mu.sentAs = map[string]string{}
	if err := s.MakeDirs(); err != nil {
		return nil, err
	}
	// What a crash left unfinished under a temporary name was never visible; of
	// what was being fetched the newest is kept, to be resumed.
	if err := datadir.RemoveExcept(s.snapshots(), remove, func(name string) bool { return !strings.HasPrefix(name, "tmp-") }); err != nil {
		return nil, fmt.Errorf("opening snapshot store: %w", err)
	}
	if err := s.recallIDs(); err != nil {
		return nil, fmt.Errorf("opening snapshot store: %w", err)
	}
	newest, err := newestFetch(s.Incoming())
	if err == nil {
		err = datadir.RemoveExcept(s.Incoming(), remove, func(name string) bool { return name == newest })
	}
	if err != nil {
		return nil, fmt.Errorf("opening snapshot store: %w", err)
	}
	if newest != "" {
		s.mu.busy[newest] = 0
	}
	return s, nil
}

// MakeDirs creates the store's directories where they are missing.
func (s *Store) MakeDirs() error {
	for _, d := range []string{s.Incoming(), s.snapshots()} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return fmt.Errorf("opening snapshot store: %w", err)
		}
	}
	return nil
}

func (s *Store) Incoming() string  { return filepath.Join(s.dir, "incoming") }
func (s *Store) snapshots() string { return filepath.Join(s.dir, "snapshots") }

func ManifestSum(manifest []byte) string {
	sum := sha256.Sum256(manifest)
	return hex.EncodeToString(sum[:])
}

// IncomingDir is where the files of a manifest are collected.
func (s *Store) IncomingDir(manifest []byte) string {
	return filepath.Join(s.Incoming(), ManifestSum(manifest))
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("creating snapshot of version %d: %w", version, base.ErrUnsupported)
	}
	meta := &raft.SnapshotMeta{
		Version: version, ID: s.newID(term, index),
		Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	return &snapSink{store: s, meta: meta}, nil
}

// List implements raft.SnapshotStore: whole snapshots, newest first.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.list()
	if err != nil {
		return nil, err
	}
	metas := make([]*raft.SnapshotMeta, len(all))
	for i, m := range all {
		metas[i] = m.Raft
	}
	return metas, nil
}

func (s *Store) list() ([]*snapMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listLocked()
}

func (s *Store) listLocked() ([]*snapMeta, error) {
	names, err := datadir.DirNames(s.snapshots())
	if err != nil {
		return nil, fmt.Errorf("listing snapshots: %w", err)
	}
	var all []*snapMeta
	for _, n := range names {
		if strings.HasPrefix(n, "tmp-") {
			continue
		}
		m, err := s.readMeta(n)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *snapMeta) int { return strings.Compare(b.Raft.ID, a.Raft.ID) })
	return all, nil
}

func (s *Store) readMeta(id string) (*snapMeta, error) {
	raw, err := os.ReadFile(filepath.Join(s.snapshots(), id, "META"))
	if err != nil {
		return nil, fmt.Errorf("reading snapshot %s: %w: %w", id, base.ErrCorrupt, err)
	}
	m, err := parseSnapMeta(raw)
	if err != nil {
		return nil, fmt.Errorf("reading snapshot %s: %w", id, err)
	}
	if m.Raft.ID != id {
		return nil, fmt.Errorf("snapshot %s says it is %s: %w", id, m.Raft.ID, base.ErrCorrupt)
	}
	return m, nil
}

func parseSnapMeta(raw []byte) (*snapMeta, error) {
	var f snapMetaFile
	if err := json.Unmarshal(raw, &f); err != nil {
		return nil, fmt.Errorf("parsing: %v: %w", err, base.ErrCorrupt)
	}
	if crc32.Checksum(f.Meta, castagnoli) != f.CRC32C {
		return nil, fmt.Errorf("checksum mismatch: %w", base.ErrCorrupt)
	}
	m := &snapMeta{}
	if err := json.Unmarshal(f.Meta, m); err != nil {
		return nil, fmt.Errorf("parsing: %v: %w", err, base.ErrCorrupt)
	}
	if m.Version != snapMetaVersion {
		return nil, fmt.Errorf("version %d: %w", m.Version, base.ErrFormatVersion)
	}
	if m.Raft == nil {
		return nil, fmt.Errorf("no Raft metadata: %w", base.ErrCorrupt)
	}
	return m, nil
}

// pin returns a snapshot's manifest, and keeps the snapshot until release is called.
func (s *Store) pin(id string) (meta *raft.SnapshotMeta, manifest []byte, release func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, err := s.readMeta(id)
	if err != nil {
		return nil, nil, nil, err
	}
	if manifest, err = s.readManifest(m); err != nil {
		return nil, nil, nil, err
	}
	s.mu.readers[id]++
	return m.Raft, manifest, sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mu.readers[id]--; s.mu.readers[id] == 0 {
			delete(s.mu.readers, id)
		}
	}), nil
}

func (s *Store) readManifest(m *snapMeta) ([]byte, error) {
	manifest, err := os.ReadFile(filepath.Join(s.snapshots(), m.Raft.ID, "MANIFEST"))
	if err != nil {
		return nil, fmt.Errorf("reading manifest of snapshot %s: %w: %w", m.Raft.ID, base.ErrCorrupt, err)
	}
	if ManifestSum(manifest) != m.ManifestSHA256 {
		return nil, fmt.Errorf("manifest of snapshot %s: checksum mismatch: %w", m.Raft.ID, base.ErrCorrupt)
	}
	return manifest, nil
}

// Newest returns the newest snapshot's manifest and files directory, or nil if
// there is no snapshot.
func (s *Store) Newest() (*snapshot.Manifest, *raft.SnapshotMeta, string, error) {
	all, err := s.list()
	if err != nil || len(all) == 0 {
		return nil, nil, "", err
	}
	return s.load(all[0])
}

func (s *Store) load(m *snapMeta) (*snapshot.Manifest, *raft.SnapshotMeta, string, error) {
	raw, err := s.readManifest(m)
	if err != nil {
		return nil, nil, "", err
	}
	manifest, err := snapshot.Decode(raw)
	if err != nil {
		return nil, nil, "", fmt.Errorf("decoding manifest of snapshot %s: %w", m.Raft.ID, err)
	}
	return manifest, m.Raft, filepath.Join(s.snapshots(), m.Raft.ID, "files"), nil
}

// FilesOf finds the directory of the files of a manifest by its checksum.
func (s *Store) FilesOf(sum string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, err := s.listLocked()
	if err != nil {
		return "", err
	}
	for _, m := range all {
		if sent, ok := s.mu.sentAs[m.Raft.ID]; m.ManifestSHA256 == sum || ok && sent == sum {
			return filepath.Join(s.snapshots(), m.Raft.ID, "files"), nil
		}
	}
	return "", fmt.Errorf("snapshot with manifest %.12s: %w", sum, base.ErrNotFound)
}

// Reap removes all but the newest snapshots, except those that are being sent or installed.
func (s *Store) Reap() error {
	dead, err := s.bury()
	for _, dir := range dead {
		failpoint.Hit("cluster.snapshot.reap")
		err = errors.Join(err, s.remove(dir))
	}
	return err
}

// bury renames what Reap removes, so that a crash never leaves a part of a snapshot.
func (s *Store) bury() (dead []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.unsynced {
		return nil, nil
	}
	all, err := s.listLocked()
	for _, m := range all[min(retainSnapshots, len(all)):] {
		id := m.Raft.ID
		if s.mu.readers[id] > 0 || id == s.mu.published {
			continue
		}
		dir := filepath.Join(s.snapshots(), "tmp-dead-"+id)
		if err := os.Rename(filepath.Join(s.snapshots(), id), dir); err != nil {
			return dead, err
		}
		delete(s.mu.sentAs, id)
		dead = append(dead, dir)
	}
	return dead, err
}

// snapSink collects a manifest and publishes the snapshot on Close.
type snapSink struct {
	store *Store
	meta  *raft.SnapshotMeta
	buf   bytes.Buffer
	done  bool
}

func (k *snapSink) ID() string { return k.meta.ID }

func (k *snapSink) Write(p []byte) (int, error) {
	if k.buf.Len()+len(p) > MaxManifestBytes {
		return 0, fmt.Errorf("writing manifest of snapshot %s: %w", k.meta.ID, base.ErrTooLarge)
	}
	return k.buf.Write(p)
}

// Cancel drops the snapshot.
func (k *snapSink) Cancel() error {
	k.done = true
	return nil
}

// Close makes the snapshot durable and visible, or fails without a trace.
func (k *snapSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	s := k.store
	raw := k.buf.Bytes()
	manifest, err := snapshot.Decode(raw)
	if err != nil {
		return fmt.Errorf("closing snapshot %s: %w", k.meta.ID, err)
	}
	tmp := filepath.Join(s.snapshots(), "tmp-"+k.meta.ID)
	if err := k.fill(tmp, raw, manifest); err != nil {
		return errors.Join(fmt.Errorf("closing snapshot %s: %w", k.meta.ID, err), os.RemoveAll(tmp))
	}
	if err := s.Reap(); err != nil {
		s.logger.Warn("removing old snapshots", "error", err)
	}
	// Fetches that were given up: this snapshot is newer than theirs. One that
	// runs at this moment starts again if it must.
	if err := datadir.RemoveExcept(s.Incoming(), s.remove, s.isBusy); err != nil {
		s.logger.Warn("removing fetches that were given up", "error", err)
	}
	return nil
}

func (k *snapSink) fill(tmp string, raw []byte, manifest *snapshot.Manifest) error {
	s := k.store
	if err := os.Mkdir(tmp, 0o750); err != nil {
		return err
	}
	from := s.IncomingDir(raw)
	if err := checkSizes(from, manifest); err != nil {
		return err
	}
	k.meta.Size = int64(len(raw))
	body, err := json.Marshal(&snapMeta{Version: snapMetaVersion, Raft: k.meta, ManifestSHA256: ManifestSum(raw)})
	if err != nil {
		return err
	}
	meta, err := json.Marshal(snapMetaFile{Meta: body, CRC32C: crc32.Checksum(body, castagnoli)})
	if err != nil {
		return err
	}
	if err := datadir.WriteFileDurably(filepath.Join(tmp, "META"), meta); err != nil {
		return err
	}
	failpoint.Hit("cluster.snapshot.before-manifest")
	if err := datadir.WriteFileDurably(filepath.Join(tmp, "MANIFEST"), raw); err != nil {
		return err
	}
	if err := os.Rename(from, filepath.Join(tmp, "files")); err != nil {
		return err
	}
	if err := errors.Join(vfs.OS.SyncDir(tmp), vfs.OS.SyncDir(s.Incoming())); err != nil {
		return err
	}
	if err := failpoint.Err("cluster.snapshot.before-rename"); err != nil {
		return err
	}
	return s.publish(tmp, k.meta.ID)
}

func (s *Store) publish(tmp, id string) error {
	s.mu.Lock()
	err := os.Rename(tmp, filepath.Join(s.snapshots(), id))
	if err == nil {
		s.mu.published, s.mu.unsynced = id, true
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	failpoint.Hit("cluster.snapshot.before-dir-sync")
	err = vfs.OS.SyncDir(s.snapshots())
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && s.mu.published == id {
		s.mu.unsynced = false
	}
	return err
}

// checkSizes makes sure, cheaply, that the prepared files are those of the
// manifest; their checksums were verified when they were made or fetched.
func checkSizes(dir string, m *snapshot.Manifest) error {
	for _, f := range m.Files {
		st, err := os.Stat(filepath.Join(dir, f.Name))
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("file %s was not prepared: %w", f.Name, base.ErrNotFound)
		}
		if err != nil {
			return err
		}
		if uint64(st.Size()) != uint64(f.Size) {
			return fmt.Errorf("file %s has %d bytes, the manifest says %d: %w", f.Name, st.Size(), f.Size, base.ErrCorrupt)
		}
	}
	return nil
}

// Describe lists the files of a checkpoint as the manifest of a new snapshot would.
func (s *Store) Describe(ctx context.Context, checkpoint string) ([]snapshot.File, error) {
	if s.HashesLate != nil && s.HashesLate() {
		return snapshot.SumFiles(ctx, checkpoint, s.Hashes)
	}
	return snapshot.HashFiles(ctx, checkpoint, s.Hashes)
}

// Stage hashes a checkpoint directory, writes its manifest's bytes and moves it
// where the sink will look for it.
func (s *Store) Stage(ctx context.Context, checkpoint string, m *snapshot.Manifest) ([]byte, error) {
	files, err := s.Describe(ctx, checkpoint)
	if err != nil {
		return nil, fmt.Errorf("hashing checkpoint: %w", err)
	}
	m.Files = files
	raw, err := m.Encode()
	if err != nil {
		return nil, fmt.Errorf("encoding manifest: %w", err)
	}
	s.forgetFetch(raw)
	to := s.IncomingDir(raw)
	if err := os.RemoveAll(to); err != nil {
		return nil, fmt.Errorf("staging checkpoint: %w", err)
	}
	if err := os.Rename(checkpoint, to); err != nil {
		return nil, fmt.Errorf("staging checkpoint: %w", err)
	}
	return raw, vfs.OS.SyncDir(s.Incoming())
}

// NewestIn is Newest for the directory of a replica that is not open. It returns the Raft index.
func NewestIn(replicaDir string) (*snapshot.Manifest, uint64, string, error) {
	manifest, raft, files, err := (&Store{dir: replicaDir}).Newest()
	if manifest == nil {
		return nil, 0, "", err
	}
	return manifest, raft.Index, files, err
}

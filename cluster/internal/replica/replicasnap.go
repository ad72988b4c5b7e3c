package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/snapstore"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// What a replica gives away as a snapshot, and how it brings one here.

// snapshotFSM begins a snapshot at the present instant. It runs on the apply
// goroutine (R2): the flush that takes time was made just before, beside it.
func (r *Replica) snapshotFSM() (raft.FSMSnapshot, error) {
	store, release, err := r.machine.Store()
	if err != nil {
		return nil, err
	}
	defer release()
	if err := failpoint.Err("cluster.snapshot.begin"); err != nil {
		return nil, err
	}
	if err := r.snaps.MakeDirs(); err != nil {
		return nil, err
	}
	dir := filepath.Join(r.snaps.Incoming(), fmt.Sprintf("tmp-%d", time.Now().UnixNano()))
	finish, err := store.BeginCheckpoint(dir)
	if err != nil {
		return nil, fmt.Errorf("taking a checkpoint of %s: %w", r.ID, err)
	}
	return &replicaSnapshot{replica: r, dir: dir, finish: finish, header: r.machine.Header()}, nil
}

type replicaSnapshot struct {
	replica *Replica
	dir     string
	finish  func() error
	header  *raftfsm.Header
}

// Persist implements raft.FSMSnapshot: it finishes the checkpoint, hashes the
// files and writes the manifest.
func (s *replicaSnapshot) Persist(sink raft.SnapshotSink) error {
	r := s.replica
	failpoint.Hit("cluster.snapshot.persist")
	err := s.finish()
	var raw []byte
	if err == nil {
		raw, err = r.snaps.Stage(r.Ctx, s.dir, backup.ManifestOf(s.header, r.node.opts.Driver.Name()))
	}
	if err == nil {
		err = failpoint.Err("cluster.snapshot.staged")
	}
	if err == nil {
		_, err = sink.Write(raw)
	}
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		r.metrics.Snapshot("failed")
		return errors.Join(fmt.Errorf("persisting snapshot of %s: %w", r.ID, r.Suspect(err)), sink.Cancel())
	}
	r.metrics.Snapshot("made")
	return nil
}

// Release implements raft.FSMSnapshot.
func (s *replicaSnapshot) Release() {
	if err := s.replica.node.opts.Remover.Remove(s.dir); err != nil {
		s.replica.Logger.Warn("removing a checkpoint", "error", err)
	}
}

// hashesLate reports whether every release that may open this directory reads unhashed files.
func (r *Replica) hashesLate() bool {
	v, err := r.host.View()
	return err == nil && v.Cluster() != nil && v.Version() >= meta.Version5
}

// raftSnapshots is the store as Raft gets it. Hashing a snapshot for a peer ends with the
// replica, and has it scrubbed if it meets damage.
type raftSnapshots struct {
	*snapstore.Store
	replica *Replica
}

// Open implements raft.SnapshotStore.
func (s raftSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, stream, err := s.OpenContext(s.replica.Ctx, id)
	s.replica.snapshotRefused(err)
	return m, stream, err
}

// peerFiles reads a snapshot's files from the node that sent the manifest.
type peerFiles struct {
	t     *transport.Transport
	node  base.NodeID
	group base.GroupID
	sum   string
}

// Open implements snapshot.Source.
func (p peerFiles) Open(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	return p.t.FetchFile(ctx, p.node, fileName(p.group, p.sum, name), offset)
}

func fileName(g base.GroupID, sum, name string) string {
	return fmt.Sprintf("snapshot/%d/%s/%s", uint64(g), sum, name)
}

// prepareSnapshot fetches and verifies the files of a snapshot that a leader
// sends, before Raft sees it: raft's main loop never waits for a fetch.
func (r *Replica) prepareSnapshot(ctx context.Context, m transport.SnapshotMeta, raw []byte, from base.NodeID) error {
	manifest, err := snapshot.Decode(raw)
	if err != nil {
		return fmt.Errorf("preparing snapshot of %s from %s: %w", r.ID, from, err)
	}
	if manifest.Group != r.ID || manifest.Birth != r.birth || manifest.Engine != r.node.opts.Driver.Name() {
		return fmt.Errorf("preparing snapshot of %s from %s: it is of group %s birth %x engine %s: %w",
			r.ID, from, manifest.Group, uint64(manifest.Birth), manifest.Engine, base.ErrIdentity)
	}
	if have, err := r.HasSnapshot(r.snaps, m); have || err != nil {
		if err != nil {
			return err
		}
		return transport.ErrHaveSnapshot // it would say the same at the hand-over: fetch nothing
	}
	defer r.snaps.Hold(raw)()
	var reuse []string
	if _, _, files, err := r.snaps.Newest(); err == nil && files != "" {
		reuse = append(reuse, files)
	}
	if name, err := r.CurrentStore(); err == nil {
		reuse = append(reuse, filepath.Join(r.dir, name))
	}
	start := time.Now()
	src := peerFiles{t: r.node.opts.Transport, node: from, group: r.ID, sum: snapstore.ManifestSum(raw)}
	err = r.backup.FetchFiles(ctx, manifest, src, r.snaps.IncomingDir(raw), snapshot.FetchOptions{Parallel: 2, ReuseDirs: reuse, Hashes: r.snaps.Hashes,
		// Without this the leader would give up on a long fetch from the object store.
		Progress: func(n int64, _ bool) { transport.ReportProgress(ctx, int(n)) }})
	if err != nil {
		r.metrics.Snapshot("failed")
		return fmt.Errorf("fetching snapshot of %s from %s: %w", r.ID, from, err)
	}
	r.Logger.Info("fetched a snapshot", "from", string(from), "index", manifest.Index, "files", len(manifest.Files), "took", time.Since(start))
	return nil
}

// dropFetches is called while the replica lacks nothing of its leader's log. The next snapshot
// would remove the files of an unused fetch too, but a quiet shard takes none.
func (r *Replica) dropFetches() {
	if err := r.snaps.DropFetches(); err != nil {
		r.Logger.Warn("removing fetches that were given up", "error", err)
	}
}

// OpenFile opens a file of the snapshot whose manifest has that checksum, for a peer.
func (r *Replica) OpenFile(sum, name string) (io.ReadCloser, int64, error) {
	dir, err := r.snaps.FilesOf(sum)
	if err != nil {
		return nil, 0, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, 0, fmt.Errorf("opening snapshot %s: %w", filepath.Base(dir), err)
	}
	defer root.Close()
	f, err := root.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		// The snapshot itself is there, or was a moment ago.
		_ = r.Suspect(fmt.Errorf("%s of snapshot %s is missing: %w", name, filepath.Base(dir), base.ErrCorrupt))
	}
	if err != nil {
		return nil, 0, fmt.Errorf("opening %s: %w: %w", name, base.ErrNotFound, err)
	}
	st, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, st.Size(), nil
}

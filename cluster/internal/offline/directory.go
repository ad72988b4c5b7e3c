package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/internal/vfs"
	"github.com/keelstate/keelstate/snapshot"
)

// Directory is a node's data directory, as its identity describes it.
type Directory struct {
	Path             string
	Node             base.NodeID
	Cluster          base.ClusterID
	Engine, RaftLog  string
	SystemGeneration uint64
	Replicas         map[base.GroupID]uint64
	// Snapshot returns the newest snapshot in a replica's directory, its Raft index and
	// the directory of its files. The manifest is nil if there is none.
	Snapshot func(replicaDir string) (*snapshot.Manifest, uint64, string, error)
}

// node is an opened directory.
type node struct {
	Directory
	reader *Reader
	// log is nil if it is lost.
	log  *raftlog.Log
	view *meta.View
	// oldMetadata says that view lacks what the log had.
	oldMetadata bool
	// newest is the position of the last entry of its metadata.
	newest position
	// replicas are those opened so far; splits are the copies that their logs made for children.
	replicas map[base.GroupID]*replica
	splits   []*replica
}

// position orders logs as Raft does.
type position struct{ term, index uint64 }

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.term, q.term), cmp.Compare(p.index, q.index))
}

// Lock refuses the directory of a running node, and keeps a node from starting on it
// until unlock. It creates no file, so it works on a read-only mount.
func Lock(dir string) (unlock func() error, _ error) {
	f, err := os.Open(filepath.Join(dir, "LOCK"))
	if errors.Is(err, fs.ErrNotExist) {
		return func() error { return nil }, nil
	} else if err != nil {
		return nil, err
	}
	if err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("a node is running on %s; stop it, or use keelctl export: %w", dir, base.ErrConflict)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f.Close, nil
}

// OpenDirectories reads locked directories of one cluster. Each shard comes from the one
// with its newest log. A node does not store which entries are committed, so all are applied.
func OpenDirectories(ctx context.Context, dirs []Directory, convert Convert, o Options) (_ *Reader, err error) {
	r, err := newReader(o, dirs[0].Engine)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(withoutRebuilding(err), r.Close())
		}
	}()
	var nodes []*node
	for _, d := range dirs {
		n := &node{Directory: d, reader: r, replicas: map[base.GroupID]*replica{}}
		if err := n.open(); err != nil {
			return nil, fmt.Errorf("%s: %w", d.Path, err)
		}
		nodes = append(nodes, n)
	}
	current := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n.oldMetadata })
	old := len(current) == 0
	if old {
		current = nodes
	}
	v := slices.MaxFunc(current, func(a, b *node) int {
		return cmp.Or(cmp.Compare(a.recovered(), b.recovered()), a.newest.compare(b.newest))
	}).view
	if err := readable(v); err != nil && !old {
		return nil, err
	}
	var replicas []*replica
	for _, n := range nodes {
		replicas = append(replicas, n.openReplicas(ctx, v)...)
	}
	for _, rep := range replicas {
		if rep.err != nil && !isDamage(rep.err) {
			return nil, fmt.Errorf("%s: shard %s: %w", rep.node.Path, rep.id, rep.err)
		}
	}
	if old {
		v, err = r.chooseByStores(v, replicas)
	} else {
		err = r.choose(v, replicas)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(r.declare(v.States(), convert), r.declareUnknown(v)); err != nil {
		return nil, err
	}
	if v.Cluster() == nil {
		return r, nil
	}
	return r, r.readNonKeyed(nonkeyed.Sections(v))
}

// recovered is the incarnation of the newest recovery that the node knows. It counts before
// Raft terms, because the nodes that a recovery has banned may have held elections since.
func (n *node) recovered() base.Incarnation {
	if c := n.view.Cluster(); c != nil {
		return c.Recovery.Incarnation
	}
	return 0
}

// isDamage tells a fault of one replica's files from one of this run, such as a full disk.
func isDamage(err error) bool {
	return errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) || errors.Is(err, base.ErrIdentity)
}

func readable(v *meta.View) error {
	if v.Cluster() == nil {
		return fmt.Errorf("the node has no metadata: it stopped before its cluster was initialized, "+
			"or has lost its Raft log; %s: %w", withoutLogHint, base.ErrDamaged)
	}
	if v.FoundingUnderWay() {
		return fmt.Errorf("the node stopped before it had the metadata of an initialized cluster: %w", base.ErrDamaged)
	}
	if op := v.RunningRollback(); op != nil && op.Phase != meta.PhaseRollbackPrepare && op.Phase != meta.PhaseRollbackFence {
		return fmt.Errorf("the cluster was being rolled back, so its shards do not agree; export checkpoint %d instead: %w", op.Checkpoint, base.ErrConflict)
	}
	return nil
}

// open reads the Raft log and the metadata.
func (n *node) open() error {
	err := n.openLog()
	if err == nil {
		err = n.readMetadata(n.SystemGeneration, n.log.Group(base.SystemGroup))
	}
	switch {
	case err != nil && !isDamage(err), err == nil && n.view.Cluster() != nil:
		return err
	case n.reader.opts.WithoutLog:
		if err != nil {
			n.reader.Notes = append(n.reader.Notes, withoutRebuilding(err).Error())
		}
		return n.readOldMetadata()
	case err != nil:
		return fmt.Errorf("%w; %s", err, withoutLogHint)
	}
	return nil
}

const withoutLogHint = "if the log is lost for good, --partial exports what the stores hold without it"

func (n *node) openLog() error {
	options := raftlog.Options{CacheBytes: -1, PreallocateBytes: -1}
	if boots, err := ancestry.Load(vfs.OS, n.Path); err == nil && boots.Log == n.RaftLog {
		options.Seal = raftlog.Seal{Log: boots.Log, Sequence: boots.Own.Head().LogSequence}
	}
	logDir := n.reader.newDir()
	source := filepath.Join(n.Path, "raftlog")
	if entries, err := os.ReadDir(source); errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() }) {
		return fmt.Errorf("its Raft log directory %s is missing or empty, and acknowledged writes may be only there; "+
			"copy it too, or mount its volume: %w", source, base.ErrDamaged)
	}
	if err := copyFiles(logDir, source); err != nil {
		return err
	}
	log, err := raftlog.Open(logDir, options)
	if err != nil {
		return err
	}
	n.reader.close = append(n.reader.close, log.Close)
	if log.ID() != n.RaftLog {
		return fmt.Errorf("%s lacks its Raft log, or holds that of another node; put the node's own there: %w", source, base.ErrDamaged)
	}
	n.log = log
	return nil
}

func (n *node) readMetadata(generation uint64, log raft.LogStore) (err error) {
	dir := n.reader.newDir()
	if err := copyFiles(dir, filepath.Join(n.Path, "system", strconv.FormatUint(generation, 10))); err != nil {
		return err
	}
	n.view, n.newest.term, n.newest.index, err = system.ReadStopped(dir, log)
	return err
}

// logOf describes a shard's part of the log.
func (n *node) logOf(id base.GroupID) (st raftlog.GroupState, known bool) {
	if n.log == nil {
		return st, false
	}
	return n.log.Group(id).State()
}

// copyFiles copies a directory tree. One that is missing is empty.
func copyFiles(to, from string) error {
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.CopyFS(to, readableOnly{os.DirFS(from)})
}

// readableOnly hides the lost+found of a volume, which only root may read.
type readableOnly struct{ fs.FS }

func (f readableOnly) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(f.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "lost+found" }), err
}

func (n *node) shardDir(id base.GroupID) string {
	return filepath.Join(n.Path, "groups", strconv.FormatUint(uint64(id), 10))
}

// openReplicas returns the node's replicas, and the halves that splits have left for
// replicas that have not started.
func (n *node) openReplicas(ctx context.Context, v *meta.View) (all []*replica) {
	for _, id := range slices.Sorted(maps.Keys(n.Replicas)) {
		if st, _ := n.logOf(id); !st.Tombstoned {
			all = append(all, n.replica(ctx, id))
		}
	}
	children := map[base.GroupID]int{}
	for _, s := range v.Shards() {
		children[s.ID] = s.Lo
	}
	for _, op := range v.RunningRescales() {
		if op.Kind == meta.OperationSplit {
			children[op.Right] = op.At
		}
	}
	for _, id := range slices.Sorted(maps.Keys(children)) {
		if kept := filepath.Join(n.shardDir(id), "split"); handover.Kept(kept) {
			n.splits = append(n.splits, n.child(id, children[id], kept))
		}
	}
	for _, child := range n.splits {
		if own := n.replicas[child.id]; n.Replicas[child.id] == 0 || n.Replicas[child.id] == 1 && own != nil && own.unstarted {
			all = append(all, child)
		}
	}
	return all
}

// declareUnknown adds the states that shards know and the metadata does not, because the
// node's copy of it was behind.
func (r *Reader) declareUnknown(v *meta.View) error {
	known := map[uint32]bool{}
	for _, d := range slices.Concat(v.States(), v.Dropped()) {
		known[d.ID] = true
	}
	for _, p := range r.parts {
		for _, d := range p.view.Declarations() {
			if known[uint32(d.ID)] || d.Kind == state.KindFeed {
				continue
			}
			known[uint32(d.ID)] = true
			r.Notes = append(r.Notes, fmt.Sprintf("%s/%s is newer than the node's copy of the metadata, so a schema of it is not known", d.Keyspace, d.Name))
			r.States = slices.DeleteFunc(r.States, func(old state.Declaration) bool {
				return old.Keyspace == d.Keyspace && old.Name == d.Name && old.ID < d.ID
			})
			if err := r.addState(*d); err != nil {
				return err
			}
		}
	}
	return nil
}

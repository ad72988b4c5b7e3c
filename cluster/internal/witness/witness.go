package witness

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/addrbook"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// Node is what a Witness needs of its node.
type Node interface {
	// View is the newest local copy of the metadata.
	View() (*meta.View, error)
	// System is nil until the node belongs to a cluster.
	System() *system.System
	// Transport is called only after Load has returned.
	Transport() Transport
	Directory() Directory
	RaftAddr() string
	// Peers are the other members, Strangers those that only gossip knows.
	Peers() []base.NodeID
	Strangers() []base.NodeID
	// OthersAreQuorum reports whether a shard has a quorum without the node.
	OthersAreQuorum(ctx context.Context, v *meta.View, shard base.GroupID, node base.NodeID) bool
	NoteRemoved()
	Fatal(error)
	WallMs() uint64
}

// Transport is the part of transport.Transport that a Witness uses.
type Transport interface {
	Call(ctx context.Context, node base.NodeID, method uint8, request []byte) ([]byte, error)
	Probe(ctx context.Context, node base.NodeID, addr string, msg []byte) ([]byte, error)
	LiveBoots(node base.NodeID) []string
	DropSuperseded()
}

// Directory is what the file IDENTITY says about the data directory.
type Directory struct {
	Node base.NodeID
	// Member says that it belongs to a cluster.
	Member                            bool
	Binding, SystemGeneration, Starts uint64
	History                           ancestry.History
}

// Options configure a Witness. All are required.
type Options struct {
	NodeID    base.NodeID
	DataDir   string
	FS        vfs.FS
	Addresses *addrbook.Book
	Disk      *disk.Watch
	// Versions are the cluster versions that this build supports.
	Versions                    upgrade.Range
	PingInterval, CheckInterval time.Duration
	Logger                      *slog.Logger
}

// Witness judges the processes that claim to be other nodes, and hears their
// judgement of this one (CL8). It is the transport's Introducer.
type Witness struct {
	node Node
	opts Options
	book *ancestry.Book
	// log is set by Record.
	log *raftlog.Log
	// knowsPeers says that the boot history was read, so that it lists every peer the node has met.
	knowsPeers bool
	// news has one slot: there is a boot that the peers should hear of at once.
	news chan struct{}

	mu struct {
		sync.Mutex
		// acceptedBy are the peers that have durably noted this boot.
		acceptedBy map[base.NodeID]bool
		// stale are the nodes whose latest process was refused as stale.
		stale map[base.NodeID]bool
		// heard is when each peer last introduced itself, which it does every few seconds.
		heard map[base.NodeID]time.Time
		// inUse counts the nodeInUse verdicts on this process since inUseSince.
		inUse      int
		inUseSince time.Time
	}
}

// Load reads the boot history. Where the file is lost, the copy in IDENTITY
// still proves which boot the directory has reached.
func Load(node Node, o Options) (*Witness, error) {
	r, err := ancestry.Load(o.FS, o.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, base.ErrCorrupt) {
		return nil, err
	}
	if copied := node.Directory().History; !r.Own.Extends(copied) {
		o.Logger.Warn("the boot history is missing, damaged or old; using its copy in IDENTITY", "error", err)
		r.Own, r.Log = copied.At(ancestry.Unknown, ancestry.Unknown), ""
	}
	w := &Witness{node: node, opts: o, knowsPeers: err == nil, news: make(chan struct{}, 1)}
	w.book = ancestry.NewBook(r, w.save)
	w.mu.acceptedBy, w.mu.stale = map[base.NodeID]bool{}, map[base.NodeID]bool{}
	w.mu.heard = map[base.NodeID]time.Time{}
	return w, nil
}

func (w *Witness) save(r ancestry.Record) error {
	err := ancestry.Save(w.opts.FS, w.opts.DataDir, r)
	if errors.Is(err, syscall.ENOSPC) { // without this file no restarted peer can connect
		w.opts.Disk.Full()
		err = ancestry.Save(w.opts.FS, w.opts.DataDir, r)
	}
	return err
}

// Saved is the durable boot history of this node and its peers. The caller must not change its maps.
func (w *Witness) Saved() ancestry.Record { return w.book.Saved() }

// Epoch is that of the newest history seen of another node.
func (w *Witness) Epoch(node base.NodeID) uint64 { return w.book.Peer(node).Epoch }

// BeginEpoch makes peers that see this directory's history refuse that of the name's earlier disk.
func (w *Witness) BeginEpoch(ctx context.Context, epoch uint64) error {
	return w.book.Update(ctx, func(r *ancestry.Record) { r.Own.Epoch = epoch })
}

// recordOf is a node's record as far as this node knows it, or nil.
func (w *Witness) recordOf(node base.NodeID) *meta.Node {
	v, err := w.node.View()
	if err != nil {
		return nil
	}
	return v.Node(node)
}

func (w *Witness) recordedAddr(node base.NodeID) string {
	if rec := w.recordOf(node); rec != nil {
		return rec.RaftAddr
	}
	return ""
}

// Status is what a node knows about the data directories of its cluster.
type Status struct {
	// Boot identifies the node's process.
	Boot string `json:"boot"`
	// Noted is the boot of each peer that the node has recorded durably.
	Noted map[base.NodeID]string `json:"noted,omitempty"`
	// Stale are the peers whose latest process it refused as an old copy or a clone.
	Stale []base.NodeID `json:"stale,omitempty"`
}

// Status reports the boots that this node has noted and refused.
func (w *Witness) Status() *Status {
	saved := w.book.Saved()
	st := &Status{Boot: saved.Own.Head().ID, Noted: map[base.NodeID]string{}}
	for node, h := range saved.Peers {
		st.Noted[node] = h.Head().ID
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	judged := slices.Sorted(maps.Keys(w.mu.stale))
	st.Stale = slices.DeleteFunc(judged, func(p base.NodeID) bool { return !w.mu.stale[p] })
	return st
}

// HeardAgo is how long ago each peer last spoke to this process.
func (w *Witness) HeardAgo() map[base.NodeID]time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	ago := make(map[base.NodeID]time.Duration, len(w.mu.heard))
	for node, at := range w.mu.heard {
		ago[node] = time.Since(at)
	}
	return ago
}

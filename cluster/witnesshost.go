package cluster

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
)

// ErrStaleDirectory is wrapped by the error of New, or by that given to
// Options.OnFatal, when the data directory is an old copy or a clone.
var ErrStaleDirectory = witness.ErrStaleDirectory

// BootStatus is what a node knows about the data directories of its cluster.
type BootStatus witness.Status

// AllowRejoin lets the next refused process of a node discard its replicas and be
// rebuilt from its peers. It returns the shards concerned. The node must be down, and
// each of those shards must have a quorum without it.
func (n *Node) AllowRejoin(ctx context.Context, node base.NodeID, dryRun bool) ([]base.GroupID, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	return n.witness.AllowRejoin(ctx, s, node, dryRun)
}

// AcceptDataLoss makes the cluster accept a stopped node's data directory as it is,
// although it is an old copy or its log was cut. Acknowledged writes may be lost.
// Elections wait for all other nodes except those in without, which must rejoin.
func AcceptDataLoss(dir string, now time.Time, without ...base.NodeID) (err error) {
	id, err := ReadIdentity(dir)
	if err != nil {
		return err
	}
	return witness.AcceptDataLoss(dir, directoryOf(*id), now, without)
}

func directoryOf(id Identity) witness.Directory {
	return witness.Directory{Node: id.Node, Member: id.Cluster != "", Binding: id.Binding,
		SystemGeneration: id.SystemGeneration, Starts: id.Boots, History: id.History}
}

// loadWitness reads the boot history, whose counters may be ahead of those in IDENTITY.
func (n *Node) loadWitness() (err error) {
	o := &n.opts
	n.witness, err = witness.Load(witnessHost{replicaHost{backupHost{n}}}, witness.Options{
		NodeID: o.NodeID, DataDir: o.DataDir, FS: o.Log.FS, Addresses: &n.addresses, Disk: n.disk, Logger: n.logger,
		Versions: n.upgrade.Supports(), PingInterval: pingInterval(o.ElectionTimeout), CheckInterval: o.CheckInterval})
	if err != nil {
		return err
	}
	id, saved := &n.mu.identity, n.witness.Saved()
	id.Boots = max(id.Boots, saved.Starts)
	if id.Cluster != "" {
		id.SystemGeneration = max(id.SystemGeneration, saved.SystemGeneration)
	}
	return nil
}

// witnessHost implements witness.Node.
type witnessHost struct{ replicaHost }

func (h witnessHost) System() *system.System       { return h.n.system.Load() }
func (h witnessHost) Transport() witness.Transport { return h.n.transport }
func (h witnessHost) Directory() witness.Directory { return directoryOf(h.n.Identity()) }
func (h witnessHost) RaftAddr() string             { return h.n.RaftAddr() }
func (h witnessHost) Peers() []base.NodeID         { return h.n.peers() }
func (h witnessHost) Strangers() []base.NodeID     { return h.n.strangers() }
func (h witnessHost) NoteRemoved()                 { h.n.noteRemoved() }

func (h witnessHost) OthersAreQuorum(ctx context.Context, v *meta.View, shard base.GroupID, node base.NodeID) bool {
	return h.n.othersAreQuorum(ctx, v, damageReport{Group: shard, Node: node}) == nil
}

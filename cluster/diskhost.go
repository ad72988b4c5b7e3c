package cluster

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/quota"
)

// DiskSpace is the room on a volume, in bytes.
type DiskSpace struct{ Free, Total uint64 }

func diskSpace(dir string) (DiskSpace, error) {
	space, err := disk.SpaceOf(dir)
	return DiskSpace(space), err
}

func (n *Node) newDiskWatch() *disk.Watch {
	return disk.NewWatch(n.ctx, diskHost{backupHost{n}}, disk.Options{NodeID: n.opts.NodeID, DataDir: n.opts.DataDir, SyncLimit: n.opts.SyncLimit, Logger: n.logger,
		Space: func(dir string) (disk.Space, error) {
			space, err := n.opts.DiskSpace(dir)
			return disk.Space(space), err
		}})
}

// diskHost implements disk.Node.
type diskHost struct{ backupHost }

func (h diskHost) OldestPendingSync() time.Duration { return h.n.log.OldestPendingSync() }
func (h diskHost) Mute(on bool)                     { h.n.transport.Mute(on) }
func (h diskHost) Shed()                            { h.n.shed() }

func (h diskHost) Bookkeeping(id engine.FamilyID) bool {
	v, err := h.n.metaView()
	return err == nil && quota.IsBookkeeping(v.StateByID(uint32(id)))
}

// shed hands every office of this node to a voter whose disk has space.
func (n *Node) shed() {
	v, err := n.metaView()
	if err != nil {
		return
	}
	if s := n.system.Load(); s != nil {
		if _, err := s.Leading(); err == nil {
			for _, rec := range v.Nodes() {
				if rec.DiskID != "" && n.handOver(&s.Group, rec.ID) {
					break
				}
			}
		}
	}
	for _, rec := range v.Shards() {
		r, err := n.replicaOf(rec.ID)
		if err != nil {
			continue
		}
		if _, err := r.Leading(); err != nil {
			continue
		}
		for _, rep := range rec.Replicas {
			if rep.Role == meta.RoleVoter && n.handOver(&r.Group, rep.Node) {
				break
			}
		}
	}
}

// handOver tries to hand a group's office to a node that says it can take it.
func (n *Node) handOver(g *raftgroup.Group, to base.NodeID) bool {
	if to == n.opts.NodeID {
		return false
	}
	if !(replicaHost{backupHost{n}}).CanLead(n.ctx, to) {
		return false
	}
	g.Logger.Info("handing over: the disk is nearly full", "to", string(to))
	ctx, cancel := context.WithTimeout(n.ctx, raftgroup.ConfigTimeout)
	defer cancel()
	if err := g.TransferTo(ctx, to); err != nil {
		g.Logger.Warn("handing over", "error", err)
		return false
	}
	return true
}

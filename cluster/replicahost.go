package cluster

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

func (n *Node) newReplicas() *replica.Manager {
	o := &n.opts
	return replica.NewManager(n.ctx, replicaHost{backupHost{n}}, replica.Options{
		Log: n.log, Transport: n.transport, Backup: n.backup, Metrics: n.metrics, Remover: n.remover, Logger: n.logger, Group: n.groupOptions,
		NodeID: o.NodeID, DataDir: o.DataDir, Driver: o.Driver, Memory: o.Memory, WallClock: o.WallClock, ManualClock: o.ManualClock,
		ElectionTimeout: o.ElectionTimeout, CheckInterval: o.CheckInterval, BalanceDelay: o.BalanceDelay,
		LogMaxBytes: o.LogMaxBytes, LogKeepBytes: o.LogKeepBytes, LogHardBytes: o.LogHardBytes, AppliedLagBound: o.AppliedLagBound,
		ScrubInterval: o.ScrubInterval, ScrubBytesPerSecond: o.ScrubBytesPerSecond, FilesLost: n.files.Wake,
	})
}

// replicaHost implements replica.Host.
type replicaHost struct{ backupHost }

func (h replicaHost) View() (*meta.View, error)                         { return h.n.metaView() }
func (h replicaHost) Generation(id base.GroupID) uint64                 { return h.n.Identity().Replicas[id] }
func (h replicaHost) DiskRoom() (uint64, bool)                          { return h.n.disk.Room() }
func (h replicaHost) RefuseWrite(req *raftfsm.Request) error            { return h.n.disk.Refuse(req) }
func (h replicaHost) Fatal(err error)                                   { h.n.fatal(err) }
func (h replicaHost) Sibling(id base.GroupID) (*replica.Replica, error) { return h.n.replicaOf(id) }
func (h replicaHost) Local(id base.GroupID) *replica.Replica            { return h.n.localReplica(id) }
func (h replicaHost) Connected() bool                                   { return h.n.connected() }

func (h replicaHost) WaitView(ctx context.Context, rev base.Revision) (*meta.View, error) {
	return h.n.waitMeta(ctx, rev)
}

func (h replicaHost) SyncView(ctx context.Context) (*meta.View, error) {
	return h.n.system.Load().Sync(ctx)
}

func (h replicaHost) NoteGeneration(id base.GroupID, generation uint64) error {
	return h.n.changeIdentity(func(identity *Identity) {
		if identity.Replicas == nil {
			identity.Replicas = map[base.GroupID]uint64{}
		}
		identity.Replicas[id] = generation
	})
}

func (h replicaHost) ReplaceDamaged(ctx context.Context, id base.GroupID, generation uint64) error {
	return h.n.replaceDamaged(ctx, damageReport{Group: id, Node: h.n.opts.NodeID, Generation: generation})
}

func (h replicaHost) BuildRecovered(id base.GroupID, build func() error) error {
	return h.n.recovery.Build(id, build)
}

func (h replicaHost) WithFormer(ctx context.Context, id base.GroupID, f func(*replica.Replica) error) error {
	<-h.n.opening // whoever has the former replica may be waiting for this token
	defer func() { h.n.opening <- struct{}{} }()
	return recoveryHost(h).withReplica(ctx, id, f)
}

func (h replicaHost) CanLead(ctx context.Context, node base.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, h.n.opts.ElectionTimeout)
	defer cancel()
	_, err := h.n.transport.Call(ctx, node, methodHello, nil)
	return err == nil
}

func (h replicaHost) PeerStatus(node base.NodeID, g base.GroupID) (*replica.GroupStatus, error) {
	n := h.n
	ctx, cancel := context.WithTimeout(n.ctx, 2*n.opts.ElectionTimeout)
	defer cancel()
	var st NodeStatus
	if err := n.callShard(ctx, node, methodStatus, replica.Request{}, &st); err != nil {
		return nil, err
	}
	for i := range st.Groups {
		if st.Groups[i].Group == g {
			return (*replica.GroupStatus)(&st.Groups[i]), nil
		}
	}
	return nil, fmt.Errorf("node %s has no replica of %s: %w", node, g, base.ErrNoSuchShard)
}

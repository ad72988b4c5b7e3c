package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/internal/base"
)

// The request and the plan of a recovery from lost nodes (docs/recovery.md).
type (
	// RecoverRequest names the nodes that are lost for good.
	RecoverRequest = recovery.Request
	// RecoveryPlan says what each group continues from.
	RecoveryPlan = recovery.Plan
)

// Recover plans a recovery and, unless it is a dry run, starts its operation. It needs no quorum.
func (n *Node) Recover(ctx context.Context, req RecoverRequest) (*RecoveryPlan, error) {
	return n.recovery.Recover(ctx, req)
}

func (n *Node) newRecovery() *recovery.Manager {
	return recovery.New(recoveryHost{backupHost{n}}, recovery.Options{NodeID: n.opts.NodeID, MaxClusterVersion: n.opts.MaxClusterVersion,
		DataDir: n.opts.DataDir, Objects: n.opts.Objects, CheckInterval: n.opts.CheckInterval, Logger: n.logger})
}

// recoveryHost implements recovery.Node.
type recoveryHost struct{ backupHost }

func (h recoveryHost) LockVersion(version int) error { return h.n.upgrade.Lock(version) }
func (h recoveryHost) NewBirth() base.Birth          { return randomBirth() }

func (h recoveryHost) Call(ctx context.Context, node base.NodeID, msg []byte) ([]byte, error) {
	return h.n.transport.Call(ctx, node, methodRecovery, msg)
}

func (h recoveryHost) Reaches(ctx context.Context, node base.NodeID) bool {
	_, err := h.n.transport.Call(ctx, node, methodStatus, nil)
	return err == nil
}

func (h recoveryHost) Mute(shard base.GroupID, on bool) {
	if r, err := h.n.replicaOf(shard); err == nil {
		r.Wire.Mute(on)
		if r.Damaged() { // also if that happened just now
			r.Wire.Mute(true)
		}
	}
}

func (h recoveryHost) Members() (members []recovery.Member) {
	s, err := h.n.founded()
	if err != nil {
		return nil
	}
	members = append(members, memberOf(&s.Group))
	v, err := s.View()
	if err != nil {
		return members
	}
	h.n.mu.Lock()
	replicas := slices.Collect(maps.Values(h.n.mu.replicas))
	h.n.mu.Unlock()
	for _, r := range replicas {
		if r.Raft != nil && !r.Damaged() {
			m, rec := memberOf(&r.Group), v.Shard(r.ID)
			m.Incarnation, m.Settled = r.Machine().Header().Incarnation, m.Leads && rec != nil && r.HasMembers(raftgroup.MembersOf(rec))
			members = append(members, m)
		}
	}
	return members
}

func memberOf(g *raftgroup.Group) recovery.Member {
	m := recovery.Member{Group: g.ID, Replica: g.Replica, Term: g.Guard.HighestTerm(), Last: g.Last()}
	voters, _, _ := g.Voters() // without a configuration it has none
	for _, s := range voters {
		m.Voters = append(m.Voters, base.ReplicaID(s.ID))
	}
	_, notLeader := g.Leading()
	m.Leads = notLeader == nil
	return m
}

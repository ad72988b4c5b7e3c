package replica

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/internal/base"
)

// How a shard's leader makes its Raft configuration follow the shard's record.

// currentLag is how many entries a member may lack and still count as caught up.
const currentLag = 256

// followRecord brings the configuration one step nearer to the newest record, but not
// during a rollback, whose prepared replicas must stay. It reports the committed result.
func (r *Replica) followRecord(ctx context.Context) (reply rescale.Reply, err error) {
	if !r.backup.MembersLock().TryLock() {
		return reply, fmt.Errorf("the members of %s are being changed: %w", r.ID, base.ErrNotReady)
	}
	defer r.backup.MembersLock().Unlock()
	if r.machine.Header().Fence != 0 {
		return reply, fmt.Errorf("%s is being rolled back: %w", r.ID, base.ErrNotReady)
	}
	rec, err := r.newestRecord(ctx)
	if err != nil {
		return reply, err
	}
	want := raftgroup.MembersOf(rec)
	added := r.LacksMember(want)
	if added {
		if !r.snappedForLearner() || !r.readyForLearner(ctx, rec) {
			return rescale.Reply{Working: true}, nil
		}
	}
	commit, polled := r.Raft.CommitIndex(), r.PollMembers()
	if err := r.ReconcileMembers(want, polled); err != nil {
		return reply, err
	}
	// The barrier commits every earlier change, and fails on a deposed leader.
	if err := r.AwaitIn(ctx, r.Raft.Barrier(raftgroup.ConfigTimeout)); err != nil {
		return reply, raftgroup.Classify(err)
	}
	voters, _, err := r.Voters()
	for _, s := range voters {
		reply.Voters = append(reply.Voters, base.ReplicaID(s.ID))
	}
	for _, m := range rec.Replicas {
		if a := polled[raft.ServerID(m.ReplicaID)]; a.LastIndex > 0 && a.LastIndex+currentLag >= commit {
			reply.Current = append(reply.Current, m.ReplicaID)
		} else if !a.Known && !added && m.ReplicaID != r.Replica {
			reply.Silent = append(reply.Silent, m.ReplicaID)
		}
	}
	reply.Record = rec.Revision
	return reply, err
}

// newestRecord reads the shard's record within this leader's term. Acting on an older one
// could give a vote back to a replica that has been deleted.
func (r *Replica) newestRecord(ctx context.Context) (*meta.Shard, error) {
	before, err := r.Leading()
	if err != nil {
		return nil, err
	}
	v, err := r.host.SyncView(ctx)
	if err != nil {
		return nil, err
	}
	if now, err := r.Leading(); err != nil || now != before || v.Shard(r.ID) == nil {
		return nil, r.NotLeader()
	}
	return v.Shard(r.ID), nil
}

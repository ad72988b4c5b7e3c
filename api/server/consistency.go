package server

import (
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// consistencyOf converts the ReplicaRead of a read or scan, which may be nil.
func consistencyOf(r *keelstatepb.ReplicaRead) cluster.Consistency {
	t := r.GetAtLeast()
	return cluster.Consistency{
		AnyReplica: r != nil, MaxStaleness: time.Duration(r.GetMaxStalenessMs()) * time.Millisecond,
		AtLeast: raftfsm.Token{Incarnation: base.Incarnation(t.GetIncarnation()), Group: base.GroupID(t.GetShard()), Birth: base.Birth(t.GetBirth()), Sequence: t.GetSequence()},
	}
}

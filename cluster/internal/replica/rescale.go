package replica

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

func (r *Replica) leadRescale(ctx context.Context, q rescale.Request) (reply rescale.Reply, err error) {
	leadership, err := r.Leading()
	if err != nil {
		return reply, err
	}
	switch s := q.Spec; q.Verb {
	case rescale.VerbMembers:
		return r.followRecord(ctx)
	case rescale.VerbLead:
		var rec *meta.Shard
		if rec, err = r.newestRecord(ctx); err == nil {
			err = r.TransferTo(ctx, rec.PreferredLeader)
		}
	case rescale.VerbConfirm:
		if _, err = r.ReadIndex(ctx); err == nil {
			_, err = r.ttlClock() // a new leader's clock is not set before
		}
		reply.ClockMs = leadership.Clock.NowMs()
	case rescale.VerbSplit:
		_, err = r.Command(ctx, raftfsm.AppendSplit(nil, raftfsm.Split{Epoch: s.Epoch, At: keygroup.Group(s.At), Child: s.Right}))
		reply.Index = r.machine.Header().RangeIndex
	case rescale.VerbFreeze:
		_, err = r.Command(ctx, raftfsm.AppendFreeze(nil, s.Attempt))
		r.SpreadCommit()
	case rescale.VerbThaw:
		_, err = r.Command(ctx, raftfsm.AppendThaw(nil, s.Attempt))
	case rescale.VerbAbsorb:
		right := keygroup.Range{Lo: keygroup.Group(s.At), Hi: keygroup.Group(q.End)}
		_, err = r.Command(ctx, raftfsm.AppendAbsorb(nil, raftfsm.Absorb{Attempt: s.Attempt, Right: s.Right, Range: right, Epoch: s.Epoch}))
		r.writes.Slow(0, 0)
	default:
		err = fmt.Errorf("the rescale request %q: %w", q.Verb, base.ErrUnsupported)
	}
	return reply, err
}

// ServeRescale does the replica's part in a step of a rescale operation.
func (r *Replica) ServeRescale(ctx context.Context, q rescale.Request) (_ rescale.Reply, err error) {
	ready := true
	r.slowWriters(q)
	switch q.Verb {
	case rescale.VerbWarm:
		ready, err = r.warm(ctx, q.Operation)
	case rescale.VerbUnite:
		return r.unite(ctx, q.Operation, q.Spec)
	case rescale.VerbExport:
		err = r.export(ctx, q.Spec)
	default:
		return r.leadRescale(ctx, q)
	}
	return rescale.Reply{Working: !ready}, err
}

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// Both ends of the requests that the steps of a rescale operation send.

// rescaleTimeout bounds one request, and so how long a silent node keeps a shard frozen.
func (n *Node) rescaleTimeout() time.Duration { return max(4*n.opts.ElectionTimeout, 2*time.Second) }

// timeoutOf gives each new attempt to freeze a shard more time, or slow disks could never merge.
func (n *Node) timeoutOf(q rescale.Request) time.Duration {
	if q.Verb == rescale.VerbFreeze || q.Verb == rescale.VerbExport {
		return n.rescaleTimeout() << min(q.Thaws, 4)
	}
	return n.rescaleTimeout()
}

func (n *Node) askAll(v *meta.View, requests []rescale.Request) []rescale.Reply {
	replies := make([]rescale.Reply, len(requests))
	var wg sync.WaitGroup
	for i, q := range requests {
		wg.Go(func() {
			switch {
			case q.Node != "":
				replies[i] = n.askNode(q.Node, q)
			case q.Verb == rescale.VerbSurvey:
				replies[i].Facts, replies[i].Err = n.survey(n.ctx)
			case q.Group == base.SystemGroup:
				replies[i].Err = n.changeNode(v, q)
			default:
				replies[i] = n.askLeader(v.Shard(q.Group), q)
				if replies[i].Err != nil && q.Verb == rescale.VerbMembers {
					replies[i].Facts, _ = n.survey(n.ctx) // without facts the move just waits
				}
			}
		})
	}
	wg.Wait()
	return replies
}

func (n *Node) askLeader(rec *meta.Shard, q rescale.Request) rescale.Reply {
	replicas := slices.Clone(rec.Replicas)
	hint := n.leaderHint(rec.ID)
	if i := slices.IndexFunc(replicas, func(r meta.Replica) bool { return r.Node == hint }); i > 0 {
		replicas[0], replicas[i] = replicas[i], replicas[0]
	}
	for _, r := range replicas {
		reply := n.askNode(r.Node, q)
		if !errors.Is(reply.Err, base.ErrNotLeader) && !errors.Is(reply.Err, base.ErrNoSuchShard) {
			return reply // if it is down, the next leader announces itself
		}
	}
	return rescale.Reply{Err: fmt.Errorf("shard %s is electing a leader", rec.ID)}
}

func (n *Node) askNode(node base.NodeID, q rescale.Request) (reply rescale.Reply) {
	ctx, cancel := context.WithTimeout(n.ctx, n.timeoutOf(q))
	defer cancel()
	msg, err := json.Marshal(q)
	if err == nil {
		msg, err = n.transport.Call(ctx, node, methodRescale, msg)
	}
	if err == nil {
		err = json.Unmarshal(msg, &reply)
	}
	reply.From, reply.Err = node, err
	return reply
}

func (n *Node) serveRescale(ctx context.Context, _ base.NodeID, msg []byte) ([]byte, error) {
	var q rescale.Request
	if err := json.Unmarshal(msg, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	timeout := n.timeoutOf(q)
	if q.Verb == rescale.VerbWarm || q.Verb == rescale.VerbUnite || q.Verb == rescale.VerbReach {
		timeout /= 2 // these have an answer when their time is up
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if q.Verb == rescale.VerbReach {
		_, err := n.transport.Call(ctx, q.Spec.Node, methodStatus, nil)
		return json.Marshal(rescale.Reply{Reached: err == nil})
	}
	r, err := n.replicaOf(q.Group)
	if err == nil {
		err = r.healthy()
	}
	if err != nil {
		return nil, err
	}
	ready := true
	switch q.Verb {
	case rescale.VerbWarm:
		ready, err = r.warm(ctx, q.Operation)
	case rescale.VerbUnite:
		ready, err = r.unite(ctx, q.Operation, q.Spec)
	case rescale.VerbExport:
		err = r.export(ctx, q.Spec)
	default:
		return jsonReply(r.leadRescale(ctx, q))
	}
	return jsonReply(rescale.Reply{Working: !ready}, err)
}

func (r *replica) leadRescale(ctx context.Context, q rescale.Request) (reply rescale.Reply, err error) {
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
	default:
		err = fmt.Errorf("the rescale request %q: %w", q.Verb, base.ErrUnsupported)
	}
	return reply, err
}

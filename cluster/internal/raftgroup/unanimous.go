package raftgroup

import (
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// RecoveringKey holds, in a group's stable store, the JSON list of the nodes that
// were left out, and null once a leader has replicated to this replica.
const RecoveringKey = "Recovering"

// unanimous is the transport of a recovering replica.
type unanimous struct {
	*transport.Group
	g         *Group
	without   []base.NodeID
	recovered atomic.Bool
	warned    Moment
}

type preVoteTransport interface {
	raft.Transport
	raft.WithPreVote
}

// raftTransport returns wire, made unanimous if the replica is recovering.
func (g *Group) raftTransport(wire *transport.Group) preVoteTransport {
	u := &unanimous{Group: wire, g: g}
	if mark, err := g.Log.Get([]byte(RecoveringKey)); err != nil || json.Unmarshal(mark, &u.without) != nil || u.without == nil {
		return wire
	}
	g.Spawn(u.awaitLeader)
	return u
}

// RequestPreVote counts a pre-vote as granted only if all other voters grant theirs.
func (u *unanimous) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := u.Group.RequestPreVote(id, target, req, resp); err != nil || !resp.Granted || u.recovered.Load() {
		return err
	}
	resp.Granted = false
	if u.g.startedRaft() == nil {
		return nil
	}
	voters, _, err := u.g.Voters()
	resp.Granted = err == nil && !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID != id && u.objects(s, req) })
	return err
}

func (u *unanimous) objects(s raft.Server, req *raft.RequestPreVoteRequest) bool {
	if s.ID == raft.ServerID(u.g.Replica) || slices.Contains(u.without, base.NodeID(s.Address)) {
		return false
	}
	var resp raft.RequestPreVoteResponse
	err := u.Group.RequestPreVote(s.ID, s.Address, req, &resp)
	if age, ever := u.warned.Age(time.Now()); err != nil && (!ever || age > time.Minute) {
		u.warned.Set(time.Now())
		u.g.Logger.Warn("recovery from copies waits for a node whose copy may be newer; start it, "+
			"or stop all nodes and repeat accept-data-loss with --without", "peer", string(s.Address), "error", err)
	}
	return err != nil || !resp.Granted
}

// awaitLeader ends the recovery once the replica holds an entry of a leader's own term,
// and so everything that the leader was elected with.
func (u *unanimous) awaitLeader() {
	g := u.g
	tick := time.NewTicker(g.opts.ElectionTimeout / 10)
	defer tick.Stop()
	for !u.recovered.Load() {
		select {
		case <-g.Ctx.Done():
			return
		case <-tick.C:
		}
		if r := g.startedRaft(); r != nil && g.LeaderNode() != "" {
			s := r.Stats()
			current := s["term"] == s["last_log_term"] || s["term"] == s["last_snapshot_term"]
			u.recovered.Store(current && g.Log.Set([]byte(RecoveringKey), []byte("null")) == nil)
		}
	}
}

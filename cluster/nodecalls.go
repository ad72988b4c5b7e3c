package cluster

import (
	"encoding/json"

	"github.com/keelstate/keelstate/cluster/internal/overview"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// The node-level calls between nodes. The numbers are part of the protocol
// between nodes (docs/formats/node-calls.md); method 1 is the only one that an
// unfounded node serves.
const (
	methodAdmission     = transport.MethodAdmission
	methodSystemPropose = system.MethodPropose
	methodSystemIndex   = system.MethodIndex
	methodStatus        = uint8(4)
	methodHash          = uint8(5)
	methodTransfer      = uint8(6)
	methodSnapshot      = uint8(7)
	methodCompact       = uint8(8)
	methodLeaders       = uint8(9)
	methodRejoin        = uint8(10)
	methodHello         = uint8(12)
	methodScrub         = uint8(13)
	methodProgress      = uint8(14)
	methodIntroduce     = transport.MethodIntroduce
	methodLockVersion   = upgrade.MethodLock
	methodNonKeyed      = system.MethodNonKeyed
	methodExpiry        = uint8(18)
	methodRescale       = uint8(19)
	methodReadIndex     = replica.MethodReadIndex
	methodExplain       = uint8(24)
	methodActivity      = overview.MethodActivity
	methodUsage         = overview.MethodUsage
	methodMemory        = uint8(29)
	methodRecovery      = uint8(32)
	methodQuota         = uint8(33)
	methodJobs          = jobs.Method
)

// answerPoll answers the term polls of other nodes from memory.
func (n *Node) answerPoll(groups []base.GroupID) []transport.TermAnswer {
	clock := n.opts.WallClock().UnixNano()
	out := make([]transport.TermAnswer, len(groups))
	for i, id := range groups {
		out[i].WallClock = clock
		g := n.groupForPoll(id)
		if g == nil {
			continue
		}
		last, err := g.Log.LastIndex()
		if err != nil {
			continue
		}
		// A replica that holds only a snapshot has an empty log.
		last = max(last, g.Raft.LastIndex())
		out[i].Known, out[i].Replica, out[i].Term, out[i].LastIndex = true, g.Replica, g.Guard.HighestTerm(), last
	}
	return out
}

// groupForPoll is the running, undamaged group of an id, or nil.
func (n *Node) groupForPoll(id base.GroupID) *raftgroup.Group {
	if id == base.SystemGroup {
		if s := n.system.Load(); s != nil {
			return &s.Group
		}
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.mu.replicas[id]; r != nil && r.Raft != nil && !r.Damaged() {
		return &r.Group
	}
	return nil
}

func (n *Node) openTransport() error {
	id := n.mu.identity
	t, err := transport.New(transport.Options{
		Network: n.opts.Network, ListenAddr: n.opts.RaftAddr,
		Identity: transport.Identity{Cluster: id.Cluster, Node: id.Node, Disk: id.Disk, Engine: id.Engine},
		Resolver: n.resolve, CheckPeer: n.checkPeer, CalledByMember: n.caller.note, Logger: n.logger, Registerer: n.opts.Registerer,
		PingInterval: pingInterval(n.opts.ElectionTimeout), OtherAddrs: n.otherAddrs, Introducer: n.witness,
		GroupQueueBytes: int(n.opts.Memory.Limit(memory.Appends)),
	})
	if err != nil {
		return err
	}
	n.transport = t
	n.poller = transport.NewPoller(t, transport.PollerOptions{})
	t.HandlePoll(n.answerPoll)
	t.ServeFiles(n.serveFile)
	t.Handle(methodAdmission, n.serveAdmission)
	t.Handle(methodIntroduce, n.witness.Serve)
	t.Handle(methodLockVersion, n.upgrade.Serve)
	t.Handle(methodRescale, n.serveRescale)
	t.Handle(methodRecovery, n.recovery.Serve)
	t.Handle(methodQuota, n.quotas.Serve)
	t.Handle(methodJobs, n.jobs.Serve)
	t.Handle(methodMemory, n.serveMemory)
	t.Handle(methodExplain, n.serveExplain)
	t.Handle(methodActivity, n.overview.ServeActivity)
	t.Handle(methodUsage, n.overview.ServeUsage)
	n.serveAdmin()
	n.handleForwarded()
	return nil
}

// jsonReply encodes a reply of a node-level call.
func jsonReply(v any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

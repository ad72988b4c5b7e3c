package scripted

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// TopologyLocked returns the present topology.
func (c *Cluster) TopologyLocked() *pb.Topology {
	t := &pb.Topology{ClusterId: c.ID, Revision: c.Revision, Incarnation: c.Incarnation, KeyGroups: KeyGroups}
	var replicas []*pb.Replica
	for i, n := range c.Nodes {
		t.Nodes = append(t.Nodes, &pb.Node{Id: NodeID(i), GrpcAddress: n.Advertised, State: "member"})
		replicas = append(replicas, &pb.Replica{Node: NodeID(i), Voter: true})
	}
	bounds := slices.Concat([]uint32{0}, c.Cuts, []uint32{KeyGroups})
	for i := 0; i <= len(c.Cuts) && !c.Founding; i++ {
		t.Shards = append(t.Shards, &pb.Shard{Id: uint64(i + 1), Range: &pb.Range{Lo: bounds[i], Hi: bounds[i+1]},
			Epoch: c.Epoch, Replicas: replicas, LeaderHint: NodeID((c.Leader + i) % len(c.Nodes))})
	}
	if c.Edit != nil {
		c.Edit(t)
	}
	return t
}

func (n *Node) topologyLocked(q *pb.GetTopologyRequest) *pb.Topology {
	t := n.cluster.TopologyLocked()
	if old := n.cluster.Lagging; old != nil && q.GetMinRevision() <= old.Revision {
		t = proto.CloneOf(old)
	} else {
		n.cluster.Lagging = nil
	}
	t.AnsweredBy = NodeID(n.index)
	return t
}

// GetTopology implements the Cluster service.
func (n *Node) GetTopology(_ context.Context, q *pb.GetTopologyRequest) (*pb.Topology, error) {
	n.cluster.Lock()
	defer n.cluster.Unlock()
	t := n.topologyLocked(q)
	t.Revision = cmp.Or(n.cluster.Knows[n.index], t.Revision)
	return t, nil
}

// WatchTopology implements the Cluster service.
func (n *Node) WatchTopology(q *pb.GetTopologyRequest, s grpc.ServerStreamingServer[pb.Topology]) error {
	for {
		n.cluster.Lock()
		t, changed, hushed := n.topologyLocked(q), n.cluster.changed, n.cluster.hushed
		n.cluster.Unlock()
		if !hushed {
			if err := s.Send(t); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
}

// DeclareState implements the Cluster service. Every call declares a new state.
func (n *Node) DeclareState(_ context.Context, q *pb.DeclareStateRequest) (*pb.DeclareStateResponse, error) {
	c := n.cluster
	c.Lock()
	defer c.Unlock()
	if q.Declaration == nil {
		return nil, refusal(base.Invalid("declaration", "it is missing"))
	}
	c.declared = append(c.declared, q.Declaration)
	q.Declaration.Id = uint32(len(c.declared))
	return &pb.DeclareStateResponse{Declaration: q.Declaration, Created: true, Revision: c.Revision}, nil
}

// ListStates implements the Cluster service.
func (n *Node) ListStates(context.Context, *pb.ListStatesRequest) (*pb.ListStatesResponse, error) {
	n.cluster.Lock()
	defer n.cluster.Unlock()
	return &pb.ListStatesResponse{Declarations: slices.Clone(n.cluster.declared), Revision: n.cluster.Revision}, nil
}

// OpenSession implements the Cluster service.
func (n *Node) OpenSession(_ context.Context, q *pb.OpenSessionRequest) (*pb.Session, error) {
	c := n.cluster
	c.Lock()
	defer c.Unlock()
	id, lease := uint64(len(c.Sessions)+1), cmp.Or(c.LeaseMs, q.GetLeaseMs(), 60_000)
	c.Sessions[id] = &Session{leaseMs: lease, sent: map[place]string{}, executed: map[place]bool{}}
	return &pb.Session{Id: id, LeaseMs: lease, Revision: c.Revision}, nil
}

// KeepAliveSession implements the Cluster service.
func (n *Node) KeepAliveSession(_ context.Context, q *pb.KeepAliveSessionRequest) (*pb.Session, error) {
	n.cluster.Lock()
	defer n.cluster.Unlock()
	s := n.cluster.Sessions[q.GetId()]
	if s == nil || s.Ended {
		return nil, refusal(base.ErrSessionEnded)
	}
	s.Renewals++
	return &pb.Session{Id: q.GetId(), LeaseMs: s.leaseMs}, nil
}

// CloseSession implements the Cluster service.
func (n *Node) CloseSession(_ context.Context, q *pb.CloseSessionRequest) (*pb.CloseSessionResponse, error) {
	n.cluster.Lock()
	defer n.cluster.Unlock()
	if s := n.cluster.Sessions[q.GetId()]; s != nil {
		s.Ended = true
	}
	return &pb.CloseSessionResponse{}, nil
}

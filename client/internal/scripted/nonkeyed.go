package scripted

import (
	"context"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// nonKeyed serves a broadcast state that reads as empty. The script sees its writes as routed ones.
type nonKeyed struct {
	pb.UnimplementedNonKeyedServer
	node *Node
}

func (s nonKeyed) position() *pb.NonKeyedPosition {
	c := s.node.cluster
	c.Lock()
	defer c.Unlock()
	return &pb.NonKeyedPosition{Revision: &pb.Revision{Cluster: c.ID, Number: c.Revision}, Barrier: c.Barrier,
		Incarnation: new(c.Incarnation)}
}

func (s nonKeyed) Write(ctx context.Context, w *pb.NonKeyedWriteRequest) (*pb.NonKeyedPosition, error) {
	c, q := s.node.cluster, &pb.WriteRequest{Route: true, Session: w.GetSession(), Sequence: w.GetSequence()}
	_, err := s.node.writeOnce(ctx, q, func() *pb.WriteResult {
		switch session := c.Sessions[q.Session]; {
		case q.Session == 0:
		case session == nil || session.Ended:
			return c.resultLocked(q, base.ErrSessionEnded)
		case q.Sequence <= session.lastNonKeyed:
			return c.resultLocked(q, nil)
		default:
			session.lastNonKeyed = q.Sequence
		}
		for _, e := range w.GetEntries() {
			c.applied = append(c.applied, string(e.GetValue()))
		}
		c.Revision++
		return c.resultLocked(q, nil)
	})
	return s.position(), err
}

func (s nonKeyed) GetEntry(_ context.Context, q *pb.GetBroadcastEntryRequest) (*pb.GetBroadcastEntryResponse, error) {
	s.node.cluster.With(func() { s.node.cluster.Freshness = q.GetFreshness() })
	return &pb.GetBroadcastEntryResponse{Position: s.position()}, nil
}

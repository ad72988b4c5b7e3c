package rescaler

import (
	"math/rand/v2"
	"slices"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

// Holds says whether a node has a replica of a shard.
func Holds(s *pb.Shard, node string) bool {
	return slices.ContainsFunc(s.Replicas, func(r *pb.Replica) bool { return r.Node == node })
}

// Draw returns a split, merge or move that the cluster should accept, or nil if there is none.
func Draw(r *rand.Rand, t *pb.Topology, kind string) *pb.RescaleRequest {
	var all []*pb.RescaleRequest
	for i, s := range t.Shards {
		switch width := s.Range.Hi - s.Range.Lo; {
		case kind == "split" && width > 1 && int(width)*len(t.Shards) >= int(t.KeyGroups):
			all = append(all, &pb.RescaleRequest{Kind: kind, Shard: s.Id})
		case kind == "merge" && i > 0:
			all = append(all, &pb.RescaleRequest{Kind: kind, Shard: t.Shards[i-1].Id, OtherShard: s.Id})
		case kind == "move":
			all = append(all, moves(t, s)...)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all[r.IntN(len(all))]
}

// moves are those to a member in whose zone no other replica stays.
func moves(t *pb.Topology, s *pb.Shard) (all []*pb.RescaleRequest) {
	for _, from := range s.Replicas {
		for _, to := range t.Nodes {
			shares := func(n *pb.Node) bool {
				return n.Zone != "" && n.Zone == to.Zone && n.Id != from.Node && Holds(s, n.Id)
			}
			if to.State == "member" && !Holds(s, to.Id) && !slices.ContainsFunc(t.Nodes, shares) {
				all = append(all, &pb.RescaleRequest{Kind: "move", Shard: s.Id, From: from.Node, Node: to.Id})
			}
		}
	}
	return all
}

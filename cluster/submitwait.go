package cluster

import "github.com/keelstate/keelstate/raftfsm"

// SubmitWouldWait says whether Submit may block before it queues this write: for
// newer metadata, or until the shard has logged a declaration or a checkpoint
// barrier. A caller that serves several shards submits such a write on another
// goroutine.
func (n *Node) SubmitWouldWait(route Route, req *raftfsm.Request) bool {
	r, err := n.replicaOf(route.Group)
	if err != nil {
		return false
	}
	v, err := n.metaView()
	if err != nil {
		return false
	}
	h := r.machine.Header()
	for i := range req.Preconditions {
		if h.Declaration(req.Preconditions[i].State) == nil {
			return true
		}
	}
	for i := range req.Mutations {
		if h.Declaration(req.Mutations[i].State) == nil {
			return true
		}
	}
	return req.BarrierSeen > h.Barrier || v.Revision() < route.MetadataRevision && !r.knows(v, req)
}

package cluster

import "github.com/keelstate/keelstate/raftfsm"

// SubmitWouldWait says whether Submit may block before it queues this write: for
// newer metadata, for a new leader's first poll of the clocks,
// or until the shard has logged a declaration or a checkpoint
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
	if o := r.Office.Load(); lacksAny(h, v, req) || o != nil && !o.ClockPoll.Done.Load() && usesTTL(h, req) {
		return true
	}
	return req.BarrierSeen > h.Barrier || v.Revision() < route.MetadataRevision && !r.knows(v, req)
}

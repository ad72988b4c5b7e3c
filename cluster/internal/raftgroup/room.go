package raftgroup

// maxUnapplied is how many committed entries a follower's state machine may have before it.
// raft queues 128 batches for it, and then blocks its main loop, which also answers heartbeats.
// With a majority of slow followers, the leader would step down again and again.
const maxUnapplied = 96

// room implements transport.GroupOptions.Room.
func (g *Group) room(h Hooks) <-chan struct{} {
	r := g.startedRaft()
	if r == nil || h.WaitApplied == nil {
		return nil
	}
	given := r.AppliedIndex()
	if given <= h.Applied()+maxUnapplied {
		return nil
	}
	index := g.Log.NewestCommandAtOrBelow(given - maxUnapplied) // other entries may never reach the machine
	room := make(chan struct{})
	g.Spawn(func() {
		defer close(room)
		_ = h.WaitApplied(g.Ctx, index) // a machine that has stopped takes entries at once
	})
	return room
}

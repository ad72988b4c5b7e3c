package server

import (
	"sync"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// waitPredictor is a Backend that can tell when Submit would block.
type waitPredictor interface {
	SubmitWouldWait(route cluster.Route, req *raftfsm.Request) bool
}

var _ waitPredictor = node{}

// detours submits the writes of one stream. A write that would block moves to a
// goroutine of its shard, and later writes to that shard queue behind it, so the
// stream's other shards continue. The stream's limits bound the queues.
type detours struct {
	s      *Server
	mu     sync.Mutex
	queues map[base.GroupID][]func() // has a key while that shard's goroutine runs
}

// run calls submit now or later. Only the stream's receiver calls it.
func (d *detours) run(route cluster.Route, req *raftfsm.Request, submit func()) {
	p, ok := d.s.backend.(waitPredictor)
	waits := ok && p.SubmitWouldWait(route, req)
	d.mu.Lock()
	queue, running := d.queues[route.Group]
	if !running && !waits {
		d.mu.Unlock()
		submit()
		return
	}
	d.queues[route.Group] = append(queue, submit)
	d.mu.Unlock()
	if !running {
		d.s.receivers.Go(func() {
			for next := d.next(route.Group); next != nil; next = d.next(route.Group) {
				next()
			}
		})
	}
}

func (d *detours) next(shard base.GroupID) func() {
	d.mu.Lock()
	defer d.mu.Unlock()
	queue := d.queues[shard]
	if len(queue) == 0 {
		delete(d.queues, shard)
		return nil
	}
	submit := queue[0]
	queue[0], d.queues[shard] = nil, queue[1:]
	return submit
}

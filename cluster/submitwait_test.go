package cluster_test

import (
	"testing"

	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestSubmitWouldWait(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Nodes: 1})
		k.mustWrite(k.put("a", "1"))
		route := k.route()
		route.MetadataRevision += 1000
		for unknown, change := range map[string]func(*raftfsm.Request){
			"nothing": func(*raftfsm.Request) {},
			"session": func(r *raftfsm.Request) { r.Session++ },
			"state":   func(r *raftfsm.Request) { r.Mutations[0].State = 999 },
			"barrier": func(r *raftfsm.Request) { r.BarrierSeen = 1 },
		} {
			req := k.request(2, k.put("a", "2"))
			change(req)
			if got := k.Node(0).SubmitWouldWait(route, req); got != (unknown != "nothing") {
				t.Errorf("%s unknown: would wait: %v", unknown, got)
			}
		}
	})
}

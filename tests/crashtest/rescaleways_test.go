package crashtest

import (
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/workload"
)

func init() {
	maps.Copy(ways, map[string]func(*run){
		"raftfsm.split.before-clip":      rescaling("split", false),
		"cluster.split.kept":             rescaling("split", false),
		"cluster.split.before-snapshot":  rescaling("split", false),
		"cluster.split.before-current":   rescaling("split", false),
		"raftfsm.absorb.before-adopt":    rescaling("merge", false),
		"cluster.merge.united":           rescaling("merge", false),
		"cluster.merge.kept":             rescaling("merge", false),
		"cluster.merge.before-current":   rescaling("merge", false),
		"cluster.leftover.before-remove": rescaling("merge", false),
		"cluster.members.demoted":        rescaling("move", true),
		beforeStep:                       rescaling("split", true),
		beforeDecide:                     rescaling("merge", true),
		"cluster.transport.traffic":      atStart, // a running node would die before it confirms the arming
	})
}

// rescaling crashes nodes during an operation, which must finish nevertheless.
func rescaling(kind string, onLeader bool) func(*run) {
	return func(c *run) {
		c.loaded()
		r := newRescalable(c.nodes, c.r)
		if kind == "move" {
			r.do("node-add")
		}
		armed, skip := c.r.Perm(len(c.n)), 0
		if !onLeader && c.r.IntN(2) == 0 {
			armed = armed[:2] // a single one may skip the entry with a snapshot
		}
		q := r.request(kind)
		s := r.stallSteps() // so that the request is answered before anybody crashes
		id := r.begin(q)
		if strings.HasPrefix(c.point, "cluster.rescale.") {
			skip = c.r.IntN(2)
		}
		c.arm(skip, armed...)
		for i := range c.n {
			for _, point := range []string{beforeStep, beforeDecide} {
				if point != c.point {
					s.arm(i, point+"=off")
				}
			}
		}
		c.crash(nothing)
		r.finish(q, id)
	}
}

// All nodes die with the right shard frozen: before the controller has chosen to absorb it,
// and after. No prepared store survives that.
func TestCrashOfAllNodesBetweenFreezeAndAbsorb(t *testing.T) {
	t.Parallel()
	c := startRescaling(t, nil, nil)
	c.underWorkloads(workload.Config{Rate: 30, Timeout: time.Minute}, func() {
		s := c.stallSteps()
		id := c.begin(c.request("merge"))
		for _, want := range []string{"merge freeze before-decide", "merge absorb before-step"} {
			for controller, step := s.next(id); step != want; controller, step = s.next(id) {
				if step == "" {
					t.Fatalf("the merge ended before %q", want)
				}
				s.release(controller)
			}
			for i := range c.n {
				c.signal(i, syscall.SIGKILL)
			}
			for i := range c.n {
				c.kill(i)
				s.restart(i)
			}
		}
		s.end()
		c.await(id, "done")
	})
}

package crashtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/workload"
)

var (
	chaosTime  = flag.Duration("rescale.time", 12*time.Minute, "how long TestRescaleChaos starts operations")
	chaosCycle = flag.String("rescale.cycle",
		"node-add rebalance split move merge set-replication node-drain split move merge node-replace node-remove",
		"the operations that it repeats")
)

const (
	beforeStep   = "cluster.rescale.before-step"
	beforeDecide = "cluster.rescale.before-decide"
	// faultsPerOperation keeps an operation short. The next one of its kind gets the later steps.
	faultsPerOperation = 4
)

// chaos injects one kind of fault at each step of each kind of operation.
type chaos struct {
	*rescalable
	fault string
	// injected counts by step. sweeps counts how often all steps of a kind have had their turn.
	// nextTurn is the sweep in which a step gets the fault again.
	injected, sweeps, nextTurn map[string]int
}

func TestRescaleChaos(t *testing.T) {
	if !*long {
		t.Skip("needs -long: make test-long runs it")
	}
	for fault, mode := range map[string]string{"kill": "incremental", "pause": "changelog", "partition": "incremental", "abort": "changelog"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			c := &chaos{fault: fault, injected: map[string]int{}, sweeps: map[string]int{}, nextTurn: map[string]int{},
				rescalable: startRescaling(t, []string{"--checkpoint-mode", mode},
					[]string{"KEELSTATE_FAILPOINTS=" + smallLogs})}
			cycle := strings.Fields(*chaosCycle)
			c.underWorkloads(workload.Config{Rate: 5, Keys: 8, Timeout: 5 * time.Second}, func() {
				for n, begin := 0, time.Now(); time.Since(begin) < *chaosTime && !t.Failed(); n++ {
					kind := cycle[n%len(cycle)]
					if c.disturbed(kind); kind == "set-replication" { // and back
						c.disturbed(kind)
					}
					for len(c.topology().Shards) > 3 {
						c.disturbed("merge")
					}
				}
			})
			for _, step := range slices.Sorted(maps.Keys(c.injected)) {
				t.Logf("%3d at %s", c.injected[step], step)
			}
			t.Logf("complete sweeps: %v", c.sweeps)
			eventually(t, "a new checkpoint verifies", func() error {
				out, err := c.ctl("checkpoint", "create", "-o", "jsonl", "--columns", "number")
				if err == nil {
					_, number, _ := strings.Cut(string(out), `"number":`)
					_, err = c.ctl("checkpoint", "verify", strings.Trim(number, " }\n"))
				}
				return err
			})
		})
	}
}

// disturbed runs one operation step by step, with faults at the steps whose turn it is.
func (c *chaos) disturbed(kind string) {
	q := c.request(kind)
	s := c.stallSteps()
	id, second, faults := c.begin(q), uint64(0), 0
	for id != 0 && faults < faultsPerOperation {
		controller, step := s.next(id)
		if step == "" {
			c.sweeps[kind]++
			break
		}
		if c.nextTurn[step] > c.sweeps[kind] {
			s.release(controller)
			continue
		}
		c.injected[step]++
		c.nextTurn[step] = c.sweeps[kind] + 1
		if c.fault == "abort" {
			if c.abortAndRepeat(s, q, id) {
				return
			}
			s.release(controller)
			continue
		}
		if faults++; faults == faultsPerOperation && c.r.IntN(3) == 0 {
			second = c.beginAnother(q)
		}
		c.inject(s, controller, step)
	}
	s.end()
	c.await(second, "done")
	c.finish(q, id)
}

// abortAndRepeat reports false if it is too late for an abort.
func (c *chaos) abortAndRepeat(s *stalls, q *pb.RescaleRequest, id uint64) (aborted bool) {
	noError(c.t, c.members().Ask(c.minute(), func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewRescaleClient(conn).AbortOperation(ctx, &pb.AbortOperationRequest{Operation: id})
		if aborted = err == nil; aborted || errors.Is(apierr.FromError(err), keel.ErrConflict) {
			return nil
		}
		return err
	}))
	if !aborted {
		return false
	}
	s.end()
	c.await(id, "failed")
	switch q.Kind {
	case "node-add":
		c.forget(q.Node)
		c.do(q.Kind)
	case "node-replace": // refused if the stalled step has admitted the new disk after all
		_, err := c.ctl("node", "replace", q.Node, "--yes")
		c.t.Log("replacing it again:", err)
		c.healthy()
	default:
		c.finish(q, c.begin(q))
	}
	return true
}

// beginAnother splits a shard that the running operation does not hold now.
func (c *chaos) beginAnother(q *pb.RescaleRequest) uint64 {
	for _, s := range c.topology().Shards {
		if s.Id == q.Shard {
			continue
		}
		if _, err := c.ctl("shard", "split", fmt.Sprint(s.Id), "--dry-run"); err == nil {
			c.t.Log("two at once")
			return c.begin(&pb.RescaleRequest{Kind: "split", Shard: s.Id})
		}
	}
	return 0
}

// inject hits the controller or another node for longer than an election takes. The step
// runs meanwhile, or late if the controller is paused.
func (c *chaos) inject(s *stalls, controller int, step string) {
	i := []int{controller, c.r.IntN(len(c.n))}[c.r.IntN(2)]
	n := c.n[i]
	c.t.Logf("%s %s at %s on %s", c.fault, n.ID, step, c.n[controller].ID)
	hold := func() {
		if i != controller || c.fault == "partition" {
			s.release(controller)
		}
		pause(c.t.Context(), time.Duration(1000+c.r.IntN(1000))*time.Millisecond)
	}
	switch c.fault {
	case "kill":
		n.shot = strings.HasPrefix(step, "node-remove leave") // it may have exited
		c.kill(i)
		hold()
		s.restart(i)
	case "pause":
		n.Pause()
		hold()
		n.Resume()
	case "partition":
		s.arm(i, "cluster.transport.traffic=stall")
		hold()
		s.arm(i, "cluster.transport.traffic=off")
	}
}

// stalls holds the controller, on whichever node it runs, before and after the requests of
// each step.
type stalls struct {
	*rescalable
	// passed is how many arrivals each node was released from; at is where the last one waits.
	passed map[string]uint64
	at     string
	hits   uint64
}

const stallBoth = beforeStep + "=stall;" + beforeDecide + "=stall"

func (c *rescalable) stallSteps() *stalls {
	s := &stalls{rescalable: c, passed: map[string]uint64{}}
	for i, n := range c.n {
		for point, hits := range s.arm(i, stallBoth) {
			s.passed[n.ID+point] = hits
		}
	}
	return s
}

// arm returns the arrivals at each failpoint, and nothing for a node that has exited.
func (s *stalls) arm(i int, spec string) map[string]uint64 {
	hits := map[string]uint64{}
	eventually(s.t, s.n[i].ID+" is armed", func() error {
		if !s.n[i].Running() {
			return nil
		}
		list, err := s.n[i].Failpoints(s.t.Context(), http.MethodPost, spec)
		for _, p := range list {
			hits[p.Name] = p.Hits
		}
		return err
	})
	return hits
}

func (s *stalls) restart(i int) {
	n := s.n[i]
	n.Env = []string{"KEELSTATE_FAILPOINTS=" + smallLogs + ";" + stallBoth}
	s.start(i)
	n.Env, s.passed[n.ID+beforeStep], s.passed[n.ID+beforeDecide] = nil, 0, 0
}

// next waits for a stalled controller and names its step, or "" if the operation has ended.
func (s *stalls) next(id uint64) (controller int, step string) {
	eventually(s.t, "the controller takes a step", func() error {
		for i, n := range s.n {
			hits := s.arm(i, "")
			for _, point := range []string{beforeStep, beforeDecide} {
				if hits[point] > s.passed[n.ID+point] {
					if op := s.operation(id); !op.Done {
						controller, s.at, s.hits = i, point, hits[point]
						step = fmt.Sprint(op.Kind, " ", op.Phase, s.moveStage(), " ", strings.TrimPrefix(point, "cluster.rescale."))
					}
					return nil
				}
			}
		}
		if op := s.operation(id); !op.Done {
			return fmt.Errorf("%v", op)
		}
		return nil
	})
	return controller, step
}

// moveStage names the last edit of the move that is under way, if any.
func (s *stalls) moveStage() string {
	for _, shard := range s.topology().Shards {
		if len(shard.Replicas) > replication {
			switch slices.IndexFunc(shard.Replicas, func(r *pb.Replica) bool { return !r.Voter }) {
			case replication:
				return "/added"
			case -1:
				return "/promoted"
			}
			return "/demoted"
		}
	}
	return ""
}

func (s *stalls) release(controller int) {
	s.passed[s.n[controller].ID+s.at] = s.hits
	s.arm(controller, s.at+"=stall")
}

func (s *stalls) end() {
	for i := range s.n {
		s.arm(i, beforeStep+"=off;"+beforeDecide+"=off")
	}
}

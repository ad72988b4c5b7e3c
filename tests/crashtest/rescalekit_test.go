package crashtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/tests/rescaler"
)

// rescalable is a cluster whose shards and nodes change. Its nodes are the members, in c.n.
type rescalable struct {
	*nodes
	r *rand.Rand
	// finished counts the operations by kind.
	finished map[string]int
}

func newRescalable(c *nodes, r *rand.Rand) *rescalable { return &rescalable{c, r, map[string]int{}} }

// startRescaling starts three nodes with failpoints and two shards, which take checkpoints by themselves.
func startRescaling(t *testing.T, flags, env []string) *rescalable {
	c := newRescalable(placeNodes(t, "node-failpoints", "rocks"), seeded(t))
	c.args = append(flags, "--fault-injection", "--checkpoint-interval", "5s",
		"--object-store", "file://"+filepath.Join(c.fleet.Dir, "objects"))
	c.fleet.Env = env
	for i := range c.n {
		c.start(i)
	}
	noError(t, c.fleet.Init(t.Context(), "--shards", "2", "--key-groups", "128"))
	return c
}

func (c *rescalable) members() rescaler.Cluster { return c.endpoints }

// minute bounds one call.
func (c *rescalable) minute() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

func (c *rescalable) topology() *pb.Topology {
	c.t.Helper()
	t, err := c.members().Topology(c.minute())
	noError(c.t, err)
	return t
}

func (c *rescalable) index(id string) int {
	return slices.IndexFunc(c.n, func(n *node) bool { return n.ID == id })
}

// request draws a request that the cluster should accept, and prepares the node for it.
func (c *rescalable) request(kind string) *pb.RescaleRequest {
	q, t := &pb.RescaleRequest{Kind: kind}, c.topology()
	s := t.Shards[c.r.IntN(len(t.Shards))]
	switch kind {
	case "split", "merge", "move":
		return rescaler.Draw(c.r, t, kind)
	case "node-add":
		i := c.add()
		c.membersChanged()
		c.startListening(i)
		q.Node, q.RaftAddress = c.n[i].ID, c.n[i].Raft
	case "node-replace":
		c.healthy()
		q.Node = s.Replicas[0].Node
		i := c.index(q.Node)
		c.kill(i)
		noError(c.t, c.n[i].Wipe())
		c.startListening(i)
	case "set-replication":
		if q.Replication = replication; len(s.Replicas) == replication {
			q.Replication++
		}
	case "node-drain", "node-remove":
		q.Node = s.Replicas[0].Node
	}
	return q
}

func (c *rescalable) startListening(i int) {
	c.start(i)
	noError(c.t, c.n[i].WaitListening(c.t.Context(), c.n[i].HTTP))
}

func (c *rescalable) membersChanged() {
	var seeds []string
	c.endpoints = nil
	for _, n := range c.n {
		c.endpoints, seeds = append(c.endpoints, n.GRPC), append(seeds, n.Gossip)
	}
	for _, n := range c.n {
		n.Flags = []string{"--join", strings.Join(seeds, ",")}
	}
}

// forget stops a node that is no member any more. It may have exited by itself.
func (c *rescalable) forget(id string) {
	i := c.index(id)
	c.n[i].Kill()
	c.n = slices.Delete(c.n, i, i+1)
	c.membersChanged()
}

// begin returns the operation's id, or 0 if there is nothing to do.
func (c *rescalable) begin(q *pb.RescaleRequest) uint64 {
	c.t.Helper()
	q.Token = fmt.Sprint(c.r.Uint64())
	plan, err := c.members().Begin(c.minute(), q)
	noError(c.t, err)
	c.t.Logf("%s operation %d: %s", time.Now().Format(time.TimeOnly), plan.Operation, plan.Summary)
	return plan.Operation
}

func (c *rescalable) operation(id uint64) *pb.Operation {
	c.t.Helper()
	op, err := c.members().Operation(c.minute(), id, false)
	noError(c.t, err)
	return op
}

// await waits until an operation has ended, which must be in the given phase.
func (c *rescalable) await(id uint64, phase string) {
	c.t.Helper()
	if id == 0 {
		return
	}
	op, err := c.members().Operation(c.minute(), id, true)
	noError(c.t, err)
	if c.finished[op.Kind]++; op.Phase != phase {
		c.t.Fatalf("want the phase %s: %v", phase, op)
	}
}

// finish waits for an operation, and leaves only members that take replicas.
func (c *rescalable) finish(q *pb.RescaleRequest, id uint64) {
	c.t.Helper()
	c.await(id, "done")
	switch q.Kind {
	case "node-remove":
		c.forget(q.Node)
	case "node-drain":
		if slices.ContainsFunc(c.topology().Shards, func(s *pb.Shard) bool { return rescaler.Holds(s, q.Node) }) {
			c.t.Errorf("the drained node %s has replicas", q.Node)
		}
		c.begin(&pb.RescaleRequest{Kind: "node-undrain", Node: q.Node})
	}
}

func (c *rescalable) do(kind string) {
	c.t.Helper()
	q := c.request(kind)
	c.finish(q, c.begin(q))
}

// checkFiles waits until the nodes have cleaned up by themselves.
func (c *rescalable) checkFiles() {
	c.t.Helper()
	t, keys := c.topology(), 0
	for _, n := range c.n {
		eventually(c.t, n.ID+" has cleaned up", func() error {
			read, err := rescaler.CheckFiles(t, n.ID, n.Dir)
			keys += read
			return err
		})
	}
	if lacks := rescaler.LacksSSTDump(); lacks != nil && !*long {
		c.t.Logf("the SST files were not read: %v", lacks)
	} else if keys == 0 {
		c.t.Errorf("no key was read from an SST file: %v", lacks)
	}
}

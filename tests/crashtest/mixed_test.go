package crashtest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/check"
)

var mixedTime = flag.Duration("mixed.time", 0, "for how long TestCrashMixed draws more steps after its fixed ones; 30m with -long")

// mixed is a cluster of four nodes in the zones a, b, c and a, under the mixed workload. Each
// shard has a replica in each zone, so it moves only between n1 and n4.
type mixed struct {
	*rescaler
	job    mixedJob
	stream *stream
}

var mixedZones = []string{"a", "b", "c", "a"}

// TestCrashMixed uses the features together, under rescaling, rollbacks and the loss of nodes.
func TestCrashMixed(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"mem", "rocks"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c := startMixed(t, engine)
			job, stop := startMixedJob(c.nodes, 3)
			defer stop()
			c.job = job
			c.stream = startStream(c.nodes, c.r)
			defer c.stream.close()
			awaitConflicts := c.stream.markConflicts()
			steps := []func(){func() { c.thenRestartAll("split") }, c.missMove, c.rollBack, func() { c.thenRestartAll("merge") }, func() { c.loseZone("a") }}
			for _, step := range steps {
				c.step(step)
			}
			steps = append(steps, c.changeReplication, func() { c.thenRestartAll("move") }, func() { c.thenRestartAll("node-replace") },
				func() { c.loseZone(mixedZones[1+c.r.IntN(2)]) })
			more := *mixedTime
			if more == 0 && *long {
				more = 30 * time.Minute
			}
			drawn := 0
			for begin := time.Now(); time.Since(begin) < more; drawn++ {
				c.step(steps[c.r.IntN(len(steps))])
			}
			awaitConflicts()
			stop()
			c.stream.finish()
			c.agree()
			var events int64
			for _, f := range job.features() {
				events += f.done.Load()
			}
			t.Logf("%d drawn steps, operations %v, %d rollbacks, %d events in the state", drawn, c.finished, job[0].told.Load(), events)
		})
	}
}

func startMixed(t *testing.T, engine string) *mixed {
	c := &mixed{rescaler: newRescaler(placeNodes(t, "node", engine), seeded(t))}
	c.add()
	c.membersChanged()
	c.args = []string{"--object-store", "file://" + filepath.Join(c.fleet.Dir, "objects")}
	for i, n := range c.n {
		n.Flags = append(n.Flags, "--zone", mixedZones[i])
		c.start(i)
	}
	noError(t, c.fleet.Init(t.Context(), "--shards", "2"))
	return c
}

func (c *mixed) step(do func()) {
	c.t.Helper()
	c.job.awaitEvents()
	do()
	awaitProgress := c.stream.markProgress()
	c.healthy()
	c.stream.must(c.stream.absent.name, c.stream.absent.catchUp())
	c.job.awaitEvents()
	awaitProgress()
}

// mustServe is the check that a group whose majority is up and connected serves in time.
// The caller leaves every group a majority. A session needs the system group.
func (c *mixed) mustServe(after string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), check.HealLimit)
	defer cancel()
	client := c.client()
	defer closeClient(client)
	probe, err := keel.DeclareValue(ctx, client.Keyspace("liveness", keel.String.Type()), "probe", keel.Int64)
	for i := int64(0); i < 64 && err == nil; i++ { // enough keys to reach every shard
		if _, err = probe.Set(ctx, fmt.Sprint(i), i); err == nil {
			_, _, err = probe.Get(ctx, fmt.Sprint(i))
		}
	}
	if err != nil {
		c.t.Fatalf("a group with a majority does not serve within %v after %s: %v", check.HealLimit, after, err)
	}
}

// moveOf moves a shard's replica within zone a.
func moveOf(s *pb.Shard) *pb.RescaleRequest {
	if holds(s, "n1") {
		return &pb.RescaleRequest{Kind: "move", Shard: s.Id, From: "n1", Node: "n4"}
	}
	return &pb.RescaleRequest{Kind: "move", Shard: s.Id, From: "n4", Node: "n1"}
}

func (c *mixed) anyShard() *pb.Shard {
	shards := c.topology().Shards
	return shards[c.r.IntN(len(shards))]
}

// thenRestartAll kills all nodes as soon as an operation reports done.
func (c *mixed) thenRestartAll(kind string) {
	var q *pb.RescaleRequest
	switch shards := len(c.topology().Shards); {
	case kind == "move":
		q = moveOf(c.anyShard())
	case kind == "merge" && shards == 1:
		q = c.request("split")
	case kind == "split" && shards == 5:
		q = c.request("merge")
	default:
		q = c.request(kind)
	}
	c.finish(q, c.begin(q))
	c.restartAll(q.Kind)
}

func (c *mixed) restartAll(after string) {
	for i := range c.n {
		c.signal(i, syscall.SIGKILL)
	}
	for i := range c.n {
		c.kill(i)
		c.start(i)
	}
	c.mustServe("a restart of all nodes that followed " + after)
}

// missMove keeps a voter down while its shard moves, and then loses the other one that stayed.
func (c *mixed) missMove() {
	away := 1 + c.r.IntN(2)
	lost := 3 - away
	q := moveOf(c.anyShard())
	c.kill(away)
	c.finish(q, c.begin(q))
	c.kill(lost)
	c.start(away)
	c.mustServe(fmt.Sprintf("%s missed a move and %s was lost", c.n[away].ID, c.n[lost].ID))
	c.job.awaitEvents()
	c.start(lost)
}

func (c *mixed) loseZone(zone string) {
	c.t.Log("losing zone", zone)
	each := func(do func(int)) {
		for i := range c.n {
			if mixedZones[i] == zone {
				do(i)
			}
		}
	}
	each(c.kill)
	c.mustServe("the loss of zone " + zone)
	c.job.awaitEvents()
	each(c.start)
}

func (c *mixed) changeReplication() {
	for _, replicas := range []uint32{4, 3} {
		q := &pb.RescaleRequest{Kind: "set-replication", Replication: replicas}
		c.finish(q, c.begin(q))
		c.restartAll(q.Kind)
		c.healthy()
	}
}

// rollBack goes back to a checkpoint that is taken under load, and of another shard map every
// second time. One worker idles through it.
func (c *mixed) rollBack() {
	for _, f := range c.job.features() {
		f.least.Store(f.done.Load())
	}
	var checkpoint struct{ Number uint64 }
	ofStream := c.stream.checkpoint(func() {
		eventually(c.t, "a checkpoint completes", func() error {
			out, err := c.ctl("checkpoint", "create", "-o", "json")
			if err != nil {
				return err
			}
			return json.Unmarshal(out, &checkpoint)
		})
	})
	for _, f := range c.job.features() {
		f.most.Store(f.done.Load() + 1)
	}
	c.job.awaitEvents()
	if c.r.IntN(2) == 0 {
		c.do(map[bool]string{true: "split", false: "merge"}[len(c.topology().Shards) < 3])
	}
	before := c.job[0].told.Load()
	c.stream.rollBack(ofStream, func() {
		c.job[0].idle.Lock()
		defer c.job[0].idle.Unlock()
		_, err := c.ctl("checkpoint", "rollback", fmt.Sprint(checkpoint.Number), "--yes", "--timeout", "100s")
		noError(c.t, err)
		c.t.Log("rolled back to checkpoint", checkpoint.Number)
		if c.r.IntN(2) == 0 {
			c.restartAll("a rollback")
		}
	})
	c.job.await("every worker is told of the rollback, once", func() bool {
		return !slices.ContainsFunc(c.job, func(w *mixedWorker) bool { return w.told.Load() != before+1 })
	})
}

package crashtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// shopLoad reads and writes three states, with a few hot keys, until stop is called or
// five minutes have passed. It ignores errors, because the tests kill nodes.
func shopLoad(t *testing.T, c *nodes) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	var wg sync.WaitGroup
	stop = func() { cancel(); wg.Wait() }
	client := c.client()
	t.Cleanup(stop)
	shop := client.Keyspace("shop", keel.String.Type())
	stock, err := keel.DeclareValue(ctx, shop, "stock", keel.Int64)
	noError(t, err)
	sold, err := keel.DeclareReducing(ctx, shop, "sold", "sum", keel.Int64)
	noError(t, err)
	carts, err := keel.DeclareMap(ctx, shop.WithTTL(keel.TTL{Duration: 30 * time.Minute}), "carts", keel.Int64, keel.Int64)
	noError(t, err)
	items := rand.NewZipf(seeded(t), 1.2, 3, 100_000)
	key := func() string { return fmt.Sprint("item", items.Uint64()) }
	wg.Go(func() {
		for i := int64(0); ctx.Err() == nil; i++ {
			batch := client.Batch()
			for range 10 {
				batch.Add(stock.SetOp(key(), i), sold.AddOp(key(), 1), carts.PutOp(key(), i, 1))
				_, _, _ = stock.Get(ctx, key())
			}
			_, _ = batch.Commit(ctx)
			pause(ctx, 30*time.Millisecond)
		}
	})
	return stop
}

// leaveMark gives a branched state one mark and one open branch, in three partitions.
func leaveMark(t *testing.T, c *nodes) {
	t.Helper()
	client := c.client()
	state, err := keel.DeclareBranched(t.Context(), client.Keyspace("jobs", keel.Int32.Type()), "orders")
	noError(t, err)
	batch := client.Batch()
	for key := range int32(3) {
		batch.Add(state.OpenOp(key, "branch", "", ""), state.MarkOp(key, "branch", "mark", "job <b>billing</b>, checkpoint 7", 0))
	}
	_, err = batch.Commit(t.Context())
	noError(t, err)
}

// showJobsInTheConsole leaves a job with ownership, and a stopped Flink job that has too many marks.
func showJobsInTheConsole(c *nodes, b *browser) {
	t, client := c.t, c.client()
	c.succeed("state", "declare", "shop", "orders", "--kind", "job")
	state, err := keel.DeclareBranched(t.Context(), client.Keyspace("flink", keel.Int32.Type()), "jobs")
	noError(t, err)
	const id = "7b0c5c1e9f2a4d68b3e1a0c4d5f67890"
	const label = "job <i>fraud</i> " + id + ", operator Count 01, subtask 1/1"
	state = state.In(string(make([]byte, 10)))
	batch := client.Batch()
	for n := range 101 {
		batch.Add(state.OpenOp(int32(n), "b", "", ""), state.MarkOp(int32(n), "b", fmt.Sprint("m", n),
			fmt.Sprint(label, ", checkpoint ", n+1), 0))
	}
	_, err = batch.Commit(t.Context())
	noError(t, err)
	b.expectText("#job-table tbody", `^<i>fraud</i>\s*Flink `+id+` flink stopped\s*marks pile up .* 100 .*`+
		`orders\s*with ownership shop stopped [1-9]`)
	b.expectCount("#job-table i", 0)
	b.expectText("#problems", `Marks pile up.*<i>fraud</i>`)
	b.expectText("#health", "Healthy")
	b.expectText("#attention", "^1 job needs attention$")
	b.expect("document.title", "Keelstate: healthy, 1 job needs attention")
}

func (c *nodes) succeed(args ...string) {
	c.t.Helper()
	_, err := c.ctl(args...)
	noError(c.t, err)
}

// observedNodes starts three empty nodes with failpoints and an object store.
func observedNodes(t *testing.T) *nodes {
	t.Helper()
	store := t.TempDir() // removed after the nodes have exited
	c := placeNodes(t, "node-failpoints", "rocks")
	c.args = []string{"--fault-injection", "--object-store", "file://" + store}
	for i := range c.n {
		c.start(i)
		noError(t, c.n[i].WaitListening(t.Context(), c.n[i].GRPC))
	}
	return c
}

// pixelsOf is an expression that tells whether a chart has a pixel of a colour.
func pixelsOf(chart string, r, g, b int) string {
	return fmt.Sprintf(`(c => new Uint32Array(c.getContext("2d").getImageData(0, 0, c.width, c.height).data.buffer))(document.querySelector("%s canvas")).includes(%d)`,
		chart, 0xff<<24|b<<16|g<<8|r)
}

func TestKillAndSplitInTheConsole(t *testing.T) {
	t.Parallel()
	c, b := observedNodes(t), newBrowser(t)
	b.open(c.n[0].HTTP)
	b.expectNoErrors()
	b.expectText("#health", "Not initialized")
	b.expectText("#problems code", regexp.QuoteMeta("keelctl cluster init --nodes "+c.fleet.Members()))
	b.screenshot("uninitialized")

	c.found(4)
	stopLoad := shopLoad(t, c)
	c.succeed("broadcast", "put", "rules", "--key", "limit", "500")
	b.expectCount("#nodes .leader", 5)
	b.expectNoErrors()
	b.expectText("#throughput", `writes[1-9].*reads[1-9]`)
	b.expectText("#latency", `write p99\d.*read p99\d`)
	b.expectText("#heat-readout", `Busiest: key group \d+ in S\d`)
	b.expect(pixelsOf("#heat", 255, 250, 230), "true")
	b.expect(pixelsOf("#throughput", 0x3b, 0x7b, 0xe0), "true")
	c.succeed("shard", "compact", "1") // every replica has files from now on
	c.succeed("checkpoint", "create")
	c.succeed("checkpoint", "create")

	splitInTheConsole(c, b)
	b.expectText("#checkpoints tbody", `^2 completed .*s [1-9][\d.]* \w*B [1-9][\d.]* \w*B`)
	b.expectText("#states", `shop carts map [1-9].* 30 min .*shop sold reducing \(sum\) .*merge.* rules broadcast [1-9]`)
	b.expectCount("#branched", 0)
	leaveMark(t, c)
	b.expectText("#marks tbody", `^jobs orders 3 [0-3] \d.* job <b>billing</b>, checkpoint 7 \d`)
	b.expectText("#health", "Healthy")
	if *screenshots != "" { // fill the charts
		for range 3 {
			c.succeed("checkpoint", "create")
			pause(t.Context(), 30*time.Second)
		}
	}
	b.screenshot("healthy")
	b.expectCount("#job-table table", 0)
	b.expect("document.title", "^Keelstate: healthy$")
	showJobsInTheConsole(c, b)
	b.screenshot("jobs")

	b.pointAt("#heat .u-over", 0.99, 0.5)
	b.expectText("#heat-readout", `key group \d+ in S\d: .* keys/s`)

	const markup = `<img src=x onerror="alert(1)">&amp;`
	c.succeed("state", "declare", markup, markup, "--kind", "value")
	leader := -1
	eventually(t, "shard 1 has a leader", func() error {
		if leader = c.leader(1); leader < 0 {
			return fmt.Errorf("none is known")
		}
		return nil
	})
	viewer, third := (leader+1)%3, (leader+2)%3
	b.open(c.n[viewer].HTTP)
	c.kill(leader)
	b.expectText("#problems", "Node unreachable: "+c.n[leader].ID)
	b.expectText("#health", "Degraded")
	b.expectText("#nodes", `down since \d`)
	b.expectText("#nodes", `disk \d+ %.*memory [1-9]`)
	b.expectText("#summary", `Under-replicated\s*5 of 5`)
	b.expectCount("#nodes .down", 6)
	b.expectCount("#nodes .leader", 6)
	b.expectText("#states", regexp.QuoteMeta(markup+" "+markup))
	b.expectCount("#states img", 0)
	b.screenshot("leader-killed")

	stopLoad()
	c.kill(third)
	b.expectText("#problems", `No quorum: system(, S\d){5} This node sees 1 of 3 voters`)
	b.expectText("#health", "Unavailable")
	b.expectText(".problem.critical code", `^keelctl cluster recover --lost n\d,n\d --dry-run$`)
	b.expectText("#states", `shop carts map [1-9]`)
	b.devTools("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": "dark"}}}, nil)
	b.screenshot("no-quorum")
	b.expect(`performance.getEntriesByType("resource").filter(r => !r.name.startsWith(location + "console/")).map(r => r.name)`, "^$")
	b.expectNoErrors()

	c.kill(viewer)
	b.expectText("#health", "Disconnected")
	b.expectText("#offline", "The data below is from")
	c.start(viewer)
	b.expectCount("#offline", 0)
	b.expectText("#problems", "No quorum")
}

// splitInTheConsole holds a split of shard 1 until the page has shown it running.
func splitInTheConsole(c *nodes, b *browser) {
	failpoints := func(method, spec string) {
		for _, n := range c.n {
			_, err := n.Failpoints(c.t.Context(), method, spec)
			noError(c.t, err)
		}
	}
	failpoints(http.MethodPost, "cluster.split.before-snapshot=stall")
	done := make(chan error, 1)
	go func() {
		_, err := c.ctl("shard", "split", "1", "--yes")
		done <- err
	}()
	b.expectText("#operations tbody tr:first-child", `split S1 at key group \d+ .*running`)
	b.screenshot("splitting")
	failpoints(http.MethodDelete, "")
	noError(c.t, <-done)
	b.expectText("#operations tbody tr:first-child", `split S1 .* done$`)
	b.expectCount("#nodes .leader", 6)
}

// The long run has 128 shards. The short one has just enough for the dense layout.
func TestKillWithManyShardsInTheConsole(t *testing.T) {
	t.Parallel()
	shards := 20
	if *long {
		shards = 128
	}
	c, b := newNodes(t, "mem"), newBrowser(t)
	c.found(shards)
	b.open(c.n[0].HTTP)
	b.expectCount(".dense .leader", shards+1)
	b.screenshot("many-shards")
	c.kill(1)
	c.kill(2)
	b.expectText(".problem.critical h3", fmt.Sprintf(`^No quorum: system(, S\d){7} and %d more$`, shards-7))
	b.expect(`document.getElementById("nodes").offsetHeight < innerHeight / 2`, "true")
	b.resize(420, 900)
	b.expect("document.documentElement.scrollWidth", "^420$")
	b.screenshot("narrow")
	b.expectNoErrors()
}

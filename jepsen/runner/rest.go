//go:build linux

package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/internal/growth"
	"github.com/keelstate/keelstate/jepsen/report"
	"github.com/keelstate/keelstate/jepsen/workload"
	"github.com/keelstate/keelstate/tests/rescaler"
)

// restLooks is how often a resting cluster is measured. The least counts, because background work comes and goes.
const restLooks = 5

// rest brings the cluster back to the data and the shape that it has after every episode, and measures it.
func (e *episode) rest(ctx context.Context) check.Result {
	defer e.env.Supervise()()
	began := time.Now()
	for _, step := range []struct {
		what string
		do   func(context.Context) error
	}{
		{"dropping the workloads' states", e.dropStates},
		{"restoring the number of shards", e.restoreShape},
		{"deleting the logs that nodes have set aside", e.deleteOldLogs},
		{"compacting", e.compact},
		{"replacing the checkpoints", e.replaceCheckpoints},
		{"measuring", e.measure},
	} {
		var err error
		ctx, cancel := context.WithTimeout(ctx, lookLimit)
		until(ctx, 300*time.Millisecond, func() bool {
			if next := step.do(ctx); next == nil || err == nil || ctx.Err() == nil {
				err = next
			}
			return err == nil
		})
		if cancel(); err != nil {
			return check.Result{Name: "rest", Verdict: check.Fail,
				Text: fmt.Sprintf("%s, for %s without a fault: %v", step.what, lookLimit, err)}
		}
	}
	threads := 0
	for _, n := range e.fleet.Nodes {
		threads = max(threads, compactionThreads(n.Pid()))
	}
	return check.Result{Name: "rest", Verdict: check.Pass, Elapsed: time.Since(began),
		Text: fmt.Sprintf("measured with %d shards; a node has %d compaction threads", len(e.shards), threads)}
}

// dropStates drops those of the recorded workloads and of the probes. Jobs drop their own.
func (e *episode) dropStates(ctx context.Context) error {
	client, err := keel.Open(ctx, e.fleet.Endpoints())
	if err != nil {
		return err
	}
	defer func() { _ = client.Close(ctx) }() // or its lease ends the session
	keyed, err := client.States(ctx, "")
	for _, d := range keyed {
		if err == nil && strings.HasPrefix(d.Keyspace, workload.Keyspace) {
			err = client.Drop(ctx, d.Keyspace, d.Name)
		}
	}
	if err != nil {
		return err
	}
	others, err := client.NonKeyedStates(ctx, "", keel.Linearizable())
	for _, s := range others {
		if err == nil && s.Name == fmt.Sprintf("e%d-broadcast", e.Number) {
			_, err = keel.NewBroadcast(client, s.Name, keel.Int64, keel.Int64).Drop(ctx)
		}
	}
	return err
}

func (e *episode) restoreShape(ctx context.Context) error {
	cluster, rnd := rescaler.Cluster(e.fleet.Endpoints()), rand.New(rand.NewPCG(e.Seed, 0))
	for {
		t, err := cluster.Topology(ctx)
		if err != nil {
			return err
		}
		q := &pb.RescaleRequest{Kind: "rebalance"}
		switch {
		case len(t.Shards) > e.Shards:
			q = rescaler.Draw(rnd, t, "merge")
		case len(t.Shards) < e.Shards:
			q = rescaler.Draw(rnd, t, "split")
		}
		if _, err := cluster.Finish(ctx, q); err != nil {
			return err
		}
		if len(t.Shards) == e.Shards {
			e.findShards(ctx)
			return e.fleet.WaitHealthy(ctx)
		}
	}
}

// deleteOldLogs does what an operator does once a node is rebuilt.
func (e *episode) deleteOldLogs(context.Context) (err error) {
	for _, n := range e.fleet.Nodes {
		names, _ := fs.Glob(os.DirFS(n.Disk.DataDir()), "raftlog.damaged-*") // the pattern is valid
		for _, name := range names {
			err = errors.Join(err, os.RemoveAll(filepath.Join(n.Disk.DataDir(), name)))
		}
	}
	return err
}

func (e *episode) compact(ctx context.Context) (err error) {
	for i := 0; i < len(e.shards) && err == nil; i++ {
		_, err = e.fleet.Ctl(ctx, "shard", "compact", fmt.Sprint(e.shards[i].id), "--timeout", "0")
	}
	return err
}

// replaceCheckpoints leaves none that has the episode's data.
func (e *episode) replaceCheckpoints(ctx context.Context) (err error) {
	for i := 0; e.Checkpoints && i < checkpointRetain && err == nil; i++ {
		until(ctx, 300*time.Millisecond, func() bool { // an automatic one may be running
			_, err = e.fleet.CreateCheckpoint(ctx, createLimit)
			return err == nil
		})
	}
	return err
}

func (e *episode) measure(ctx context.Context) (err error) {
	client := &http.Client{Timeout: farewellLimit}
	defer client.CloseIdleConnections()
	var least growth.Use
	looks := 0
	until(ctx, 500*time.Millisecond, func() bool {
		use := growth.Use{}
		for _, n := range e.fleet.Nodes {
			metrics, missed := scrape(ctx, client, "http://"+n.HTTP+"/metrics")
			err = errors.Join(err, missed, growth.Add(use, metrics, n.Disk.DataDir()))
		}
		for name, before := range least {
			use[name] = min(use[name], before)
		}
		least, looks = use, looks+1
		return err != nil || looks == restLooks
	})
	if err == nil {
		e.Resources = least
	}
	return err
}

// compactionThreads counts those of RocksDB in a process.
func compactionThreads(pid int) (count int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", pid)) // the pattern is valid
	for _, file := range threads {
		if name, err := os.ReadFile(file); err == nil && bytes.HasPrefix(name, []byte("rocksdb:low")) {
			count++
		}
	}
	return count
}

// judgeGrowth gives the last episode the verdict on all of them.
func judgeGrowth(episodes []report.Episode) {
	var uses []growth.Use
	for i := range episodes {
		uses = append(uses, episodes[i].Resources)
	}
	last := &episodes[len(episodes)-1]
	last.Results = append(last.Results, growth.Judge(uses))
	last.Judge()
}

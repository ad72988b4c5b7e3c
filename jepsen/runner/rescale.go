//go:build linux

package runner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/tests/rescaler"
)

// zones are given to the nodes in turn.
var zones = []string{"a", "b", "c"}

// rescales says whether the catalogue has the faults that change shards and members.
func (o *Options) rescales() bool {
	return o.Everything && len(o.Faults) == 0 || slices.ContainsFunc(o.Faults, nemesis.NeedsRescaling)
}

// placeInZones is only for runs that lose zones, because zones forbid most moves.
func (r *run) placeInZones() {
	if slices.ContainsFunc(r.faults, func(f nemesis.Fault) bool { return f.Kind() == nemesis.KindZone }) {
		for i, n := range r.fleet.Nodes {
			n.SetFlags([]string{"--zone", zones[i%len(zones)]}, nil)
		}
	}
}

// findShards follows splits and merges. Each shard must have as many replicas as at the start. If the cluster does not
// answer, the former shards are looked for, in vain.
func (r *run) findShards(ctx context.Context) {
	t, err := rescaler.Cluster(r.fleet.Endpoints()).Topology(ctx)
	if err != nil {
		return
	}
	replicas := r.shards[0].replicas
	r.shards = nil
	for _, s := range t.Shards {
		r.shards = append(r.shards, shard{s.Id, replicas})
	}
}

// lookAtFiles waits until the nodes have removed what the changes left behind.
func (r *run) lookAtFiles(ctx context.Context) check.Result {
	ctx, cancel := context.WithTimeout(ctx, lookLimit)
	defer cancel()
	began, keys, waited := time.Now(), 0, ""
	t, err := rescaler.Cluster(r.fleet.Endpoints()).Topology(ctx)
	for i := 0; i < len(r.fleet.Nodes) && err == nil; i++ {
		until(ctx, 500*time.Millisecond, func() bool {
			var read int
			read, err = rescaler.CheckFiles(t, r.fleet.Nodes[i].ID, r.fleet.Nodes[i].Disk.DataDir())
			if keys += read; err != nil {
				waited = fmt.Sprintf("; after %.0f s: %v", time.Since(began).Seconds(), err)
			}
			return err == nil
		})
	}
	res := check.Result{Name: "files", Verdict: check.Pass, Elapsed: time.Since(began),
		Text: "each replica has one store; no key was read from an SST file"}
	if err != nil {
		res.Verdict, res.Text = check.Fail, fmt.Sprintf("%s after healing: %v", lookLimit, err)
	} else if keys > 0 {
		res.Text = fmt.Sprintf("each replica has one store, and %d keys in SST files are within their shards", keys)
		res.Text += waited
	}
	return res
}

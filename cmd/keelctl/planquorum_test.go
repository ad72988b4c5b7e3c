package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestPlansNameTheShardsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Shards: 3, Replication: 1})
	// Unlike keelctl, it has the usual patience with a shard that does not answer.
	do := func(line string) (stdout, stderr string) {
		t.Helper()
		c.Nodes().Eventually(line, func() error {
			var out, errs bytes.Buffer
			args := append(strings.Fields(line), "-o", "json", "--endpoints", c.Endpoints()[0])
			code := run(t.Context(), args, environment{stdin: strings.NewReader(""), stdout: &out, stderr: &errs})
			if stdout, stderr = out.String(), errs.String(); code != exitDone {
				return fmt.Errorf("exit %d: %s", code, stderr)
			}
			return nil
		})
		return stdout, stderr
	}
	do("state declare k v --kind value")
	do("checkpoint create")
	wantListed := func(line string, want ...uint64) {
		t.Helper()
		c.Nodes().Eventually(line+" lists the shards", func() error {
			var plan struct{ NoQuorum []uint64 }
			stdout, stderr := do(line)
			if err := json.Unmarshal([]byte(stdout), &plan); err != nil || plan.NoQuorum == nil ||
				!slices.Equal(plan.NoQuorum, want) || strings.Contains(stderr, "quorum") != (len(want) > 0) {
				return fmt.Errorf("want %v: %s%s", want, stdout, stderr)
			}
			return nil
		})
	}
	wantListed("checkpoint rollback 1 --dry-run")
	topology, err := c.Client().Topology(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	shardOn := map[string]uint64{}
	for _, s := range topology.GetShards() {
		shardOn[s.GetReplicas()[0].GetNode()] = s.GetId()
	}
	c.Stop(2)
	wantListed("checkpoint rollback 1 --dry-run", shardOn["n3"])
	wantListed("state drop k v --dry-run", shardOn["n3"])
	for _, line := range []string{fmt.Sprintf("shard split %d", shardOn["n1"]), "cluster rebalance",
		"cluster upgrade finalize", "import - k v --format jsonl"} {
		stdout, stderr := do(line + " --dry-run")
		if !strings.Contains(stdout+stderr, fmt.Sprintf("until they have one: %d;", shardOn["n3"])) {
			t.Errorf("%s: %s%s", line, stdout, stderr)
		}
	}
}

func TestQuorumCountsVotersThatAnswerAndAreWhole(t *testing.T) {
	shard := func(id uint64, nodes ...string) *keelstatepb.Shard {
		s := &keelstatepb.Shard{Id: id}
		for _, n := range nodes {
			s.Replicas = append(s.Replicas, &keelstatepb.Replica{Node: n, Voter: n != "learner"})
		}
		return s
	}
	got := shardsWithoutQuorum(&keelstatepb.StatusResponse{
		Topology: &keelstatepb.Topology{Shards: []*keelstatepb.Shard{
			shard(1, "a", "b", "down"), shard(2, "a", "b", "down"), shard(3, "a", "down", "learner"), shard(4, "a")}},
		Unreachable: []*keelstatepb.UnreachableNode{{Id: "down"}},
		Nodes: []*keelstatepb.NodeStatusResponse{
			{Node: &keelstatepb.Node{Id: "b"},
				Groups: []*keelstatepb.GroupStatus{{Group: 1}, {Group: 2, Damage: "lost"}}}},
	})
	if !slices.Equal(got, []uint64{2, 3}) {
		t.Errorf("got %v", got)
	}
}

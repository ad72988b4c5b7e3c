package overview

import (
	"encoding/json"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/formattest"
	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/console/activity"
)

func TestOverviewCallsFormat(t *testing.T) {
	cursor, counts := activity.Cursor{Run: 1, Slot: 2}, []uint64{0, 3}
	raw, err := json.Marshal(map[uint8][]any{
		MethodActivity: {cursor, activity.Report{Cursor: cursor, Uptime: 2 * activity.Interval,
			Samples: []activity.Sample{{Slot: 2, Writes: counts, Reads: counts, Commits: counts, ReadWaits: counts}}}},
		MethodUsage: {usageRequest{[]base.GroupID{1}},
			usageByState{7: {Shards: 1, Bytes: 2, BufferedBytes: 3, Accelerations: map[string]int{"cache=on": 1}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "../v3/console-calls.json", raw)
}

func TestCensusCallFormat(t *testing.T) {
	raw, err := json.Marshal(usageByState{7: {Shards: 1,
		Census: &console.Census{Shards: 1, Marks: 2, Branches: 3, GarbageBytes: 4, OldestMs: 5, OldestLabel: "job"}}})
	if err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "../v4/console-calls.json", raw)
}

func TestOverviewShowsLagAndTheNewestLeader(t *testing.T) {
	v, err := meta.NewView(broadcast.New(broadcast.Options{}).Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	g := groups(&health.Survey{View: v, System: health.Group{Replicas: []health.Replica{{Node: "n1"}, {Node: "n2"}}},
		Nodes: []health.Node{
			{ID: "n1", Groups: []replica.GroupStatus{{State: "leader", Term: 1, Commit: 10, Applied: 10}}},
			{ID: "n2", Groups: []replica.GroupStatus{{State: "leader", Term: 2, Commit: 50, Applied: 48}}},
		}})[0]
	if g.Leader != "n2" || g.Replicas[0].Lag != 38 || g.Replicas[1].Lag != 0 {
		t.Errorf("%+v", g)
	}
}

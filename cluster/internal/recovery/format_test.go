package recovery

import (
	"encoding/json"
	"errors"
	"flag"
	"log/slog"
	"os"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

func goldenSurvey() *Survey {
	at, nodes := raftgroup.Position{Term: 2, Index: 9}, []base.NodeID{"n2"}
	return &Survey{Node: "n1", MaxVersion: 4, Reaches: nodes, Problems: []string{"p"},
		Members: []Member{{Group: 1, Replica: "n1/1", Term: 3, Last: at, Voters: []base.ReplicaID{"n1/1"}, Leads: true, Settled: true, Incarnation: 1}},
		Copies: []Copy{{Source: meta.ShardSource{Node: "n1", Group: 1, Kept: "groups/2/split"}, Group: 1, Child: 2, Range: rangeOf(0, 8),
			Age: Age{Incarnation: 1, Epoch: 2, Last: at}}}}
}

func TestGoldenCalls(t *testing.T) {
	nodes := []base.NodeID{"n2"}
	wantGolden(t, "testdata/golden/v1/calls.json",
		message{Survey: &surveyRequest{Lost: nodes, Copies: true}}, goldenSurvey(),
		message{Hold: &hold{Incarnation: 2, Muted: []base.GroupID{1}}},
		message{Recover: &Request{Lost: nodes, DryRun: true, AllowEmpty: true}},
		Plan{Operation: 7, Incarnation: 2, Notes: []string{"n"},
			Steps: []Step{{Group: 1, Next: 3, Range: rangeOf(0, 8), From: FromCheckpoint, Node: "n1", Checkpoint: 4, MayLoseWrites: true}}},
		meta.RecoverySpec{Lost: nodes, FirstSession: 5},
	)
}

func TestGoldenLastWrites(t *testing.T) {
	survey := goldenSurvey()
	survey.Copies[0].LastWriteMs = 1700000000000
	wantGolden(t, "testdata/golden/v5/calls.json", survey, Plan{Steps: []Step{{Group: 1, Next: 3,
		Range: rangeOf(0, 8), From: FromCheckpoint, Checkpoint: 4, Restored: true, LastWriteMs: 1700000000000}}})
}

func wantGolden(t *testing.T, path string, messages ...any) {
	t.Helper()
	got, err := json.MarshalIndent(messages, "", " ")
	if err == nil && *rewrite {
		err = os.WriteFile(path, got, 0o600)
	}
	if want, rerr := os.ReadFile(path); err != nil || rerr != nil || string(got) != string(want) {
		t.Fatalf("%v, %v; this build writes:\n%s", err, rerr, got)
	}
}

func TestGoldenHold(t *testing.T) {
	const dir = "testdata/golden/v5"
	m := New(nil, Options{DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err := m.LoadHold(); err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(storedHold{holdVersion, m.held()})
	want, _ := os.ReadFile(dir + "/HOLD")
	if h := m.held(); err != nil || string(got) != string(want) || h.Incarnation != 2 || len(h.Muted) != 2 {
		t.Fatalf("%+v is written as %s, %v", h, got, err)
	}
}

func FuzzHold(f *testing.F) {
	f.Add([]byte(`{"version":1,"incarnation":2,"muted":[1,3]}`))
	f.Add([]byte(`{"version":2}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, err := parseHold(raw)
		if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrFormatVersion) {
			t.Fatal(err)
		}
	})
}

// Whatever a node answers, the plan covers every key group once.
func FuzzSurvey(f *testing.F) {
	raw, err := json.Marshal(goldenSurvey())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Add([]byte(`{"copies":[{"range":{"Lo":7,"Hi":4000}}],"members":[{"group":1}]}`))
	v := threeNodes(f)
	f.Fuzz(func(t *testing.T, raw []byte) {
		s := &Survey{}
		if json.Unmarshal(raw, s) != nil {
			return
		}
		s.Node = "n1"
		next := 0
		for _, rec := range decide(facts{view: v, lost: []base.NodeID{"n2", "n3"}, surveys: []*Survey{s}}).recovery.Shards {
			if rec.Lo != next || len(rec.Replicas) == 0 {
				t.Fatalf("after key group %d comes %+v", next, rec)
			}
			next = rec.Hi
		}
		if next != v.Cluster().KeyGroups {
			t.Fatalf("the shards end at %d", next)
		}
	})
}

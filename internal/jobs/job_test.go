package jobs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/internal/base"
)

const minuteMs = 60_000

func TestAlerts(t *testing.T) {
	const now = 1000 * minuteMs
	hourly := func(p *Point) { p.record.CheckpointIntervalMs = 60 * minuteMs }
	with := func(j *Job, minutesAgo uint64, change func(*Job)) *Job {
		j.ProgressMs, j.part.StartedMs = now-minutesAgo*minuteMs, now-100*minuteMs
		change(j)
		return j
	}
	at := func(minutesAgo uint64, changes ...func(*Point)) *Point {
		return point("p", now-minutesAgo*minuteMs, changes...)
	}
	plain := func(*Job) {}
	restarted := func(first, last uint64) func(*Job) {
		return func(j *Job) { j.part.Restarts = starts{now - first*minuteMs, now - last*minuteMs} }
	}
	for name, c := range map[string]struct {
		job  *Job
		want []AlertKind
	}{
		"healthy":             {with(job(1, true, at(1)), 0, plain), nil},
		"stalled":             {with(job(1, true, at(11)), 11, plain), []AlertKind{Stalled}},
		"seldom checkpoints":  {with(job(1, true, at(90, hourly)), 90, plain), nil},
		"stopped":             {with(job(1, false, at(90)), 90, plain), nil},
		"points fail":         {with(job(1, true, at(11)), 0, plain), []AlertKind{NoResumePoint}},
		"never had a point":   {with(job(1, true), 0, plain), []AlertKind{NoResumePoint}},
		"points switched off": {with(job(1, true), 0, func(j *Job) { j.part.WithoutPoints = true }), nil},
		"marks": {with(job(1, false), 0, func(j *Job) { j.UnreferencedMarks = 100 }),
			[]AlertKind{MarksPileUp}},
		"restart loop":               {with(job(1, false, at(30)), 30, restarted(11, 0)), []AlertKind{Stalled}},
		"restarts, with checkpoints": {with(job(1, true, at(1)), 1, restarted(30, 0)), nil},
		"late timers":                {&Job{OverdueTimerMs: 11 * minuteMs}, []AlertKind{Stalled}},
	} {
		var got []AlertKind
		for _, a := range c.job.alerts(now, true) {
			got = append(got, a.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
	if got := with(job(1, true), 0, plain).alerts(now, false); got != nil {
		t.Errorf("at cluster version 4: %+v", got)
	}
}

func TestAJobBetweenTheRestartsOfALoopIsNotDropped(t *testing.T) {
	j := job(1, false)
	j.part.Restarts = starts{minuteMs, 20 * minuteMs}
	if err := checkDrop(j, []*Job{j}); !errors.Is(err, base.ErrPrecondition) {
		t.Errorf("without a checkpoint since: %v", err)
	}
	j.ProgressMs = 21 * minuteMs
	if err := checkDrop(j, []*Job{j}); err != nil {
		t.Errorf("after it has recovered and ended: %v", err)
	}
}

func TestMarksBeyondTheRetainedCheckpointsAreUnreferenced(t *testing.T) {
	j := job(1, true, point("p", 5, func(p *Point) { p.record.RetainedCheckpoints = 2 }))
	j.part.Completed = 4
	for checkpoint := uint64(1); checkpoint <= 5; checkpoint++ { // the last is pending
		for subtask := range 3 {
			j.part.Marks[fmt.Sprint(checkpoint, subtask)] = markPart{checkpoint, 10 * checkpoint, 1}
		}
	}
	if j.countMarks(); j.UnreferencedMarks != 2*3 || j.ProgressMs != 40 {
		t.Errorf("%+v", j)
	}
}

// loopback is a host whose calls go to its own manager, within the limit of the transport.
type loopback struct {
	Host
	m *Manager
}

func (h *loopback) Call(ctx context.Context, _ base.NodeID, _ uint8, request []byte) ([]byte, error) {
	reply, err := h.m.Serve(ctx, "n1", request)
	if len(reply) > 4<<20 {
		return nil, base.ErrTooLarge
	}
	return reply, err
}

func (h *loopback) Shards() []Shard { return nil }

func managerWith(jobs int) *Manager {
	host, l := &loopback{}, &Listing{}
	host.m = New(host, Options{Logger: slog.New(slog.DiscardHandler)})
	for i := range jobs {
		j := job(i, i%2 == 1)
		j.Name = strings.Repeat("é", 2000)
		l.Jobs = append(l.Jobs, j)
	}
	host.m.recent.Store(l)
	return host.m
}

func TestAnAnswerLargerThanACallArrivesInParts(t *testing.T) {
	m := managerWith(2000)
	a, err := m.ask(t.Context(), "n1", request{Recent: true})
	if err != nil || len(a.Recent.Jobs) != 2000 || a.Recent.Jobs[1999].Name != strings.Repeat("é", 2000) {
		t.Fatal(err)
	}
	if len(m.large.pieces) != 0 {
		t.Error("the answer is still kept")
	}
}

func TestMetricLabelsAreBounded(t *testing.T) {
	m, registry := managerWith(1000), prometheus.NewPedanticRegistry()
	m.recent.Load().Jobs[998].Alerts = []Alert{{Kind: MarksPileUp}}
	registry.MustRegister(m)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sums, series := map[string]float64{}, map[string]int{}
	for _, f := range families {
		for _, metric := range f.GetMetric() {
			sums[f.GetName()] += metric.GetGauge().GetValue()
			series[f.GetName()]++
			for _, label := range metric.GetLabel() {
				if utf8.RuneCountInString(label.GetValue()) > maxNameRunes {
					t.Fatalf("%s has a long %s", f.GetName(), label.GetName())
				}
			}
		}
	}
	// The stopped job with the alert is among those that are named.
	if sums["keelstate_jobs"] != 1000 || sums["keelstate_job_alerts"] != 1 ||
		series["keelstate_job_running"] != maxNamedJobs || sums["keelstate_job_running"] != maxNamedJobs-1 {
		t.Errorf("%v in %v series", sums, series)
	}
}

func TestGoldenCalls(t *testing.T) {
	key := Key{"flink", "jobs", "id"}
	flink := &flinkPart{Key: key, Name: "orders", Branches: 1, StartedMs: 2, Writes: 3, Bytes: 4, Completed: 5,
		WithoutPoints: true, Marks: map[string]markPart{"m": {6, 7, 8}}, Pins: map[string]markPart{"p": {6, 9, 8}},
		Records: map[string][]byte{"p": {1}}, Lineages: map[uint64]bool{10: true}, Restarts: starts{11, 12}}
	listed := &Job{Key: key, Name: "orders", Running: true, StoredBytes: 1, RowsPerSecond: new(2.5), ProgressMs: 3,
		PointMs: 4, Backup: 5, BackupPointMs: 6, Marks: 7, UnreferencedMarks: 8, OverdueTimerMs: 9,
		Throttled: 10, Refused: 11,
		Alerts: []Alert{{Stalled, "title", "cause", "remedy", "command"}}}
	got, err := json.MarshalIndent([]any{
		request{true, true, &release{2, map[uint32]map[string]bool{7: {"m": true}}}, true, &part{1, 2}, "id"},
		answer{[]*census{{extent{0, 64, 2}, []*flinkPart{flink}, []ownedPart{{Key{"shop", "totals", ""}, true, 1, 2}},
			map[string]keyspacePart{"shop": {3, 4}}, []trafficPart{{Key{"shop", "totals", ""}, traffic{5, 6, 7}}}}},
			&Listing{[]*Job{listed}, true}, &part{1, 3}},
	}, "", " ")
	const file = "testdata/golden/v5/calls.json"
	if *rewrite && err == nil {
		err = os.WriteFile(file, got, 0o600)
	}
	if want, readErr := os.ReadFile(file); errors.Join(err, readErr) != nil || !bytes.Equal(got, want) {
		t.Errorf("encoded as %s%v", got, errors.Join(err, readErr))
	}
}

var rewrite = flag.Bool("rewrite", false, "rewrite golden files")

func FuzzServe(f *testing.F) {
	for _, seed := range []string{`{"census":true}`, `{"part":{"answer":1,"index":-1}}`, `{"recent":7}`,
		`{"dropped":"id"}`} {
		f.Add([]byte(seed))
	}
	m := managerWith(1)
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, err := m.Serve(t.Context(), "n2", raw)
		if err != nil && !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrNotFound) {
			t.Error(err)
		}
	})
}

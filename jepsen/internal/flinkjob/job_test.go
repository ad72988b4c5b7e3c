package flinkjob

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/jepsen/internal/job"
)

func reported(text string) logLine { return logLine{Logger: "Events", Text: text} }

func thrown(logger, cause string) logLine {
	return logLine{Logger: logger, Trace: "java.lang.Exception: outer\n\tat A.b\nCaused by: " + cause + "\n\tat C.d\n"}
}

func refused(text string) logLine { return thrown("Task", "io.keelstate.client.KeelException: "+text) }

// judge passes each line in two pieces, as a file that grows does.
func judge(t *testing.T, j *journal, lines ...logLine) error {
	j.positions = map[int64]int64{}
	for _, line := range lines {
		text, err := json.Marshal(line)
		wantError(t, errors.Join(err, j.read(strings.NewReader(string(text[:9])))), "")
		if err := j.read(strings.NewReader(string(text[9:]) + "\n")); err != nil {
			return err
		}
	}
	return j.failures.settle()
}

func TestOnlyExplainedFailuresPass(t *testing.T) {
	const checkpoints, null = "CheckpointFailureManager", "java.lang.NullPointerException"
	timeout, closed := refused("deadline: the timeout passed"), refused("not_found: branch.branch: none is open")
	muchLater := timeout
	muchLater.Ms = outageReach.Milliseconds() + 1
	barrier := reported(`{"kind":"barrier","checkpoint":1,"position":64}`)
	completed, empty := reported(`{"kind":"completed","checkpoint":1}`), reported(`{"kind":"started"}`)
	for name, c := range map[string]struct {
		want  string
		lines []logLine
	}{
		"outage":                   {"", []logLine{timeout}},
		"planned failure":          {"", []logLine{thrown("Task", "io.keelstate.chaos.Progress$PlannedFailure")}},
		"branch lost in an outage": {"", []logLine{closed, timeout}},
		"branch lost otherwise":    {"branch.branch", []logLine{closed, muchLater}},
		"write lost":               {"branch.writes", []logLine{refused("precondition_failed: branch.writes: 1")}},
		"mark lost in an outage":   {"branch.mark", []logLine{timeout, refused("not_found: branch.mark: none")}},
		"unreadable value":         {"EOF", []logLine{thrown("Task", "java.io.EOFException")}},
		"bug in a task":            {null, []logLine{timeout, thrown("Task", null)}},
		"bug in the background":    {null, []logLine{thrown("Schedule", null)}},
		"failed checkpoint":        {"EOF", []logLine{thrown(checkpoints, "java.io.EOFException")}},
		"cancelled checkpoint":     {"", []logLine{thrown(checkpoints, "java.lang.InterruptedException")}},
		"wrong value and restart":  {"key 7", []logLine{reported(`{"kind":"wrong","problem":"key 7"}`), empty}},
		"failed job":               {"no point", []logLine{reported(`{"kind":"ended","problem":"no point"}`)}},
		"early restart":            {"", []logLine{barrier, empty}},
		"checkpoint lost":          {"had stored 64", []logLine{barrier, completed, empty}},
	} {
		t.Run(name, func(t *testing.T) {
			err := judge(t, &journal{}, c.lines...)
			wantError(t, err, c.want)
			if errors.Is(err, job.ErrUnproven) {
				t.Fatalf("%v should be a failure", err)
			}
		})
	}
}

func TestARollbackExplainsOnlyItsOwnError(t *testing.T) {
	line, after := refused("rolled_back: incarnation 2"), &journal{failures: failures{rolledBack: true}}
	wantError(t, judge(t, &journal{}, line), "rolled_back")
	wantError(t, judge(t, after, line), "")
	wantError(t, judge(t, after, refused("not_found: branch.mark: none")), "branch.mark")
}

func TestLeftoversAreReported(t *testing.T) {
	left := remains{job: "j2", checkpoint: 9, parallelism: 1, calmPoints: []point{{Checkpoint: 4}, {Checkpoint: 8}}}
	mark := func(label string) holder { return holder{ID: "x", Type: "mark", Label: label} }
	points := left.calmPoints[1:]
	fine := []holder{mark("j2, checkpoint 9"), mark("j2" + pinLabel + "8"), mark("j2" + pinLabel + "2")}
	wantError(t, left.check(fine, points), "")
	for _, h := range []holder{mark("j2, checkpoint 19"), mark("j1, checkpoint 9"), mark("j1" + pinLabel + "2"),
		mark("j2" + pinLabel + "4"), {ID: "x", Type: "branch", Label: "j2" + pinLabel + "8"}} {
		wantError(t, left.check(append(fine, h), points), "x is left ("+h.Label)
	}
	wantError(t, left.check(fine[1:], points), "has 0 marks")
	wantError(t, left.check(fine, slices.Repeat(points, keptPoints+1)), "has 3 resume points")
}

func TestAnEpisodeNeedsBothTiersAndALoggedFailure(t *testing.T) {
	for _, counts := range [][3]int64{{1, 1, 1}, {0, 1, 1}, {1, 0, 1}, {1, 1, 0}} {
		var f flinkJob
		reads := &f.seen.completed.Reads
		reads.DiskHits, reads.RemoteReads, f.seen.failures.planned = counts[0], counts[1], int(counts[2])
		if _, err := f.summary(); errors.Is(err, job.ErrUnproven) != slices.Contains(counts[:], 0) {
			t.Errorf("%v gives %v", counts, err)
		}
	}
}

func TestAFlinkThatDoesNotStartProvesNothing(t *testing.T) {
	useJava(t, "echo no such class; exit 1")
	New(Setup{}).Close()
	j := New(Setup{})
	defer j.Close()
	err := j.Start(t.Context(), job.Env{Dir: t.TempDir(), Handover: new(json.RawMessage)})
	wantError(t, err, "no such class")
	wantError(t, err, job.ErrUnproven.Error())
}

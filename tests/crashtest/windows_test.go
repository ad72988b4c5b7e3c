package crashtest

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/internal/venv"
	"github.com/keelstate/keelstate/tests/procs"
)

var buildWindows = build("windows", "examples/windows")

// windowsJob is examples/windows in one keyspace.
type windowsJob struct {
	c            *nodes
	python       bool
	keyspace, by string
	lines        [][]byte
	workers      []*windowsWorker
	// sleeper is a worker that was stopped and then replaced.
	sleeper *windowsWorker
}

type windowsWorker struct {
	*procs.Process
	cmd    *exec.Cmd
	input  io.WriteCloser
	stderr bytes.Buffer
}

func (j *windowsJob) worker(flags ...string) *windowsWorker {
	t, w := j.c.t, &windowsWorker{}
	args := append([]string{"--endpoints", strings.Join(j.c.endpoints, ","), "--keyspace", j.keyspace, "--by", j.by}, flags...)
	if w.cmd = exec.Command(filepath.Join(binaries, "windows"), args...); j.python {
		w.cmd = exec.Command(venv.Python(t), append([]string{"-B", "../../examples/windows/windows.py"}, args...)...)
		w.cmd.Env = append(w.cmd.Environ(), "PYTHONPATH="+pythonClient+"/src")
	}
	var err error
	w.cmd.Stderr = &w.stderr
	w.input, err = w.cmd.StdinPipe()
	noError(t, err)
	w.Process, err = procs.Start(w.cmd)
	noError(t, err)
	t.Cleanup(w.Kill)
	return w
}

// end gives a worker the rest of its input, and returns its exit code and what it has printed.
func (w *windowsWorker) end(rest []byte) (int, string) {
	defer time.AfterFunc(2*time.Minute, w.Kill).Stop()
	_, _ = w.input.Write(rest) // it may exit first
	_ = w.input.Close()
	_ = w.Wait()
	return w.cmd.ProcessState.ExitCode(), w.stderr.String()
}

// restart kills the workers, which are busy with what their pipes hold, and starts n others.
func (j *windowsJob) restart(n int) {
	for _, w := range j.workers {
		w.Kill()
		if _, printed := w.end(nil); printed != "" {
			j.c.t.Errorf("a worker of %s printed %s", j.keyspace, printed)
		}
	}
	j.workers = nil
	for i := range n {
		j.workers = append(j.workers, j.worker("--worker", strconv.Itoa(i), "--workers", strconv.Itoa(n), "--final"))
	}
}

// feed gives all workers the input up to a line. From line slow on, it leaves gaps until ctx is done.
func (j *windowsJob) feed(ctx context.Context, slow, to int) {
	const chunk = 100
	for at := 0; at < to; at += chunk {
		for _, w := range j.workers {
			if _, err := w.input.Write(bytes.Join(j.lines[at:min(at+chunk, to)], nil)); err != nil {
				code, printed := w.end(nil)
				j.c.t.Errorf("a worker of %s exited with %d: %s", j.keyspace, code, printed)
				return
			}
		}
		if at >= slow {
			pause(ctx, 40*time.Millisecond)
		}
	}
}

// want returns the rows of each airport, worked out from the input.
func (j *windowsJob) want() map[any][]string {
	rows, err := csv.NewReader(bytes.NewReader(bytes.Join(j.lines, nil))).ReadAll()
	noError(j.c.t, err)
	by, date, delay := slices.Index(rows[0], j.by), slices.Index(rows[0], "date"), slices.Index(rows[0], "delay")
	sums := map[string]int{}
	for _, row := range rows[1:] {
		minutes, err := strconv.Atoi(row[delay])
		noError(j.c.t, err)
		sums[row[by]+" "+strings.ReplaceAll(row[date][:10], "/", "-")] += minutes
	}
	want := map[any][]string{}
	for _, window := range slices.Sorted(maps.Keys(sums)) {
		airport, day, _ := strings.Cut(window, " ")
		want[airport] = append(want[airport], fmt.Sprintf("%s,%d", day, sums[window]))
	}
	return want
}

// check compares the job's rows and their feed with the input, and requires that no window is left.
func (j *windowsJob) check(client *keel.Client) {
	t, space := j.c.t, client.Keyspace(j.keyspace, keel.String.Type())
	days, err := keel.OpenList(t.Context(), space, "days", keel.String)
	noError(t, err)
	want, fed := j.want(), map[any][]string{}
	for page, err := range days.Watch(t.Context(), keel.WatchOptions{Start: keel.FromOldest}) {
		noError(t, err)
		for _, change := range page.Changes {
			fed[change.Key] = append(fed[change.Key], change.Value)
		}
		if page.CaughtUp {
			break
		}
	}
	if len(fed) != len(want) {
		t.Errorf("%s has rows of %d airports, not %d", j.keyspace, len(fed), len(want))
	}
	for airport, rows := range want {
		stored, err := days.Get(t.Context(), airport)
		if err != nil || !slices.Equal(stored, rows) || !slices.Equal(fed[airport], rows) {
			t.Fatalf("%s of %s: %v\nstored %v\nfeed   %v\nwant   %v", airport, j.keyspace, err, stored, fed[airport], rows)
		}
	}
	for _, state := range []string{"delay", "ends"} {
		if out, err := j.c.ctl("export", j.keyspace, state, "--quiet"); err != nil || bytes.Contains(out, []byte(`"key"`)) {
			t.Errorf("%s of %s is not empty: %v\n%.500s", state, j.keyspace, err, out)
		}
	}
}

func TestKillJobsThatShareACluster(t *testing.T) {
	t.Parallel()
	noError(t, buildWindows())
	text, err := os.ReadFile(flightsData + "flights-20k.csv")
	noError(t, err)
	lines, c := slices.Collect(bytes.Lines(text)), newNodes(t, "rocks")
	c.found(2)
	client := c.client()
	_, err = client.SetQuota(t.Context(), "limited", keel.QuotaChange{MutationsPerSecond: new(uint64(4000))})
	noError(t, err)
	jobs := []*windowsJob{
		{c: c, lines: lines, keyspace: "origins", by: "origin"},
		{c: c, lines: lines, keyspace: "destinations", by: "destination", python: true},
		{c: c, lines: lines, keyspace: "limited", by: "destination"},
	}
	fed := 0
	// generation restarts each job with its number of workers, and feeds it while shards change.
	generation := func(workers []int, to int, commands ...string) {
		reshaping, reshaped := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			defer reshaped()
			for _, command := range commands {
				if _, err := c.ctl(strings.Fields(command + " --timeout 100s")...); err != nil {
					t.Error(err)
				}
			}
		})
		for i, j := range jobs {
			j.restart(workers[i])
			wg.Go(func() { j.feed(reshaping, fed, to) })
		}
		wg.Wait()
		fed = to
	}

	generation([]int{2, 2, 3}, 5000, "shard split 1")
	for _, j := range jobs {
		j.sleeper, j.workers = j.workers[0], j.workers[1:]
		j.sleeper.Pause()
		// On a slow machine it goes on waiting for its input instead, so that no lease or timeout ends it first.
		defer time.AfterFunc(15*time.Second, j.sleeper.Resume).Stop()
	}
	generation([]int{3, 1, 2}, 10_000, "shard split 2", "shard split 3")
	for _, j := range jobs {
		j.sleeper.Resume()
		if code, printed := j.sleeper.end(bytes.Join(lines[5000:], nil)); code != 1 || !strings.Contains(printed, "stop this worker") {
			t.Errorf("the replaced worker of %s exited with %d: %s", j.keyspace, code, printed)
		}
	}
	generation([]int{1, 3, 5}, 15_000, "shard merge 1 3")
	_, err = c.ctl(strings.Fields("state declare origins days --kind list --value-type string --feed-age 7d")...)
	noError(t, err)
	jobs[0].python, jobs[1].python = true, false // positions mean the same in both languages
	generation([]int{2, 4, 1}, len(lines), "shard split 4")
	for _, j := range jobs {
		for _, w := range j.workers {
			if code, printed := w.end(nil); code != 0 || printed != "" {
				t.Errorf("a worker of %s exited with %d: %s", j.keyspace, code, printed)
			}
		}
		j.check(client)
	}
	if d, err := client.FindState(t.Context(), "origins", "days"); err != nil || d.Feed.MaxAge != 7*24*time.Hour {
		t.Errorf("the workers' start has changed the retention to %+v: %v", d.Feed, err)
	}
	c.agree()
	t.Run("bad input", func(t *testing.T) { checkBadFlights(t, c, client) })
}

// checkBadFlights requires that both programs name what is wrong, and count each flight once when it is corrected.
func checkBadFlights(t *testing.T, c *nodes, client *keel.Client) {
	const header, first, second = "date,delay,origin\n", "2001/01/01 10:00,5,ATL\n", "2001/01/02 10:00,-7,ATL\n"
	for _, python := range []bool{false, true} {
		j := &windowsJob{c: c, python: python, keyspace: fmt.Sprint("bad-", python), by: "origin"}
		for _, run := range []struct{ input, want string }{
			{"", "the first line must name the columns"},
			{header + first + second + "2001/01/02 11:00,late,ATL\n", "line 4 needs"},
			{header + first + second + first, "sort the input by date"},
			{header + first + second + "2001/01/02 11:00,1,Z\xfcrich\n", "line 4 needs an airport in UTF-8"},
			{"\ufeff\"date\",Delay,origin\r\n" + first + ",,\n" + second + ",,\n", ""},
			{header + first, "another --keyspace"},
		} {
			code, printed := j.worker("--final").end([]byte(run.input))
			if (code == 0) != (run.want == "") || !strings.Contains(printed, run.want) || strings.Count(printed, "\n") > 1 {
				t.Errorf("%s with %q exited with %d: %s", j.keyspace, run.input, code, printed)
			}
		}
		// Old Macintosh line ends are either read or refused.
		if code, printed := j.worker().end([]byte("date,delay,origin,x\r2001/01/01 10:00,5,ATL,x\r2001/01/02 10:00,-7,ATL,x\r")); python == (code != 0) || !python && !strings.Contains(printed, "line ends") {
			t.Errorf("%s with CR line ends exited with %d: %s", j.keyspace, code, printed)
		}
		j.lines = [][]byte{[]byte(header + first + second)}
		j.check(client)
	}
}

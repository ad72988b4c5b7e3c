package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// jobsAt runs keelctl against a cluster.
type jobsAt struct {
	t        *testing.T
	endpoint string
}

func newJobsAt(t *testing.T) (jobsAt, *keel.Client) {
	s := keeltest.New(t, keeltest.Options{Shards: 3, Start: time.Now()})
	return jobsAt{t, s.Endpoint()}, s.Client()
}

// says checks the exit code, and that the output has the text.
func (a jobsAt) says(want int, text, line string, more ...string) string {
	a.t.Helper()
	code, stdout, stderr := keelctl(a.endpoint, append(strings.Fields(line), more...)...)
	if code != want || !strings.Contains(stdout+stderr, text) {
		a.t.Errorf("keelctl %s %q: exit %d, want %d and %q: %s%s", line, more, code, want, text, stdout, stderr)
	}
	return stdout + stderr
}

// rows returns some columns of each item, separated by spaces.
func (a jobsAt) rows(line, columns string) (rows []string) {
	a.t.Helper()
	_, stdout, stderr := keelctl(a.endpoint, strings.Fields(line+" -o json")...)
	var list struct{ Items []map[string]any }
	if err := json.Unmarshal([]byte(stdout), &list); err != nil {
		a.t.Fatalf("keelctl %s: %v: %s", line, err, stderr)
	}
	for _, item := range list.Items {
		var cells []string
		for _, column := range strings.Fields(columns) {
			cells = append(cells, fmt.Sprint(item[column]))
		}
		rows = append(rows, strings.Join(cells, " "))
	}
	return rows
}

// prints waits until a list has these rows, in any order.
func (a jobsAt) prints(line, columns string, want ...string) {
	a.t.Helper()
	slices.Sort(want)
	tick, deadline := time.Tick(20*time.Millisecond), time.After(time.Minute)
	for {
		got := slices.Sorted(slices.Values(a.rows(line, columns)))
		if slices.Equal(got, want) {
			return
		}
		select {
		case <-tick:
		case <-deadline:
			a.t.Fatalf("keelctl %s: %q, want %q", line, got, want)
		}
	}
}

func TestJobListShowsJobsThatShareAState(t *testing.T) {
	a, c := newJobsAt(t)
	a.prints("job list", "name")
	startFlinkJob(t, c, "billing", 1, 1).point(1).checkpoint(2).checkpoint(3)
	startFlinkJob(t, c, "\x1b[2Jsearch", 2, 2).checkpoint(1).stop()
	totals, err := keel.DeclareJob(t.Context(), c.Keyspace("shop", keel.String.Type()), "totals")
	if err == nil {
		_, err = totals.AcquireShare(t.Context(), 0, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.prints("job list", "name type running marks unreferencedMarks",
		"billing flink true 3 2", "\x1b[2Jsearch flink false 1 0", "totals ownership true <nil> <nil>")
	a.prints("job list billing", "rowsPerSecond", "0")
	for _, stored := range a.rows("job list --keyspace flink", "storedBytes") {
		if n, _ := strconv.Atoi(stored); n < 8*1000 || n > 2*8*1000 {
			t.Errorf("a job with 8 rows of 1,000 bytes has %s", stored)
		}
	}
	if out := a.says(exitDone, "search", "job list"); strings.Contains(out, "\x1b") {
		t.Errorf("a name reaches the terminal as it is: %q", out)
	}
	a.prints("job resume-points", "name checkpoint path",
		"billing 1 keel:/resume/flink/jobs/"+fmt.Sprintf("%032x/p1-1", 1))
	a.says(exitNotFound, "keelctl job list", "job list bilingl")
	a.says(exitUsage, "must not be empty", "job drop --yes", "")
	a.says(exitUnhealthy, "has no whole resume point", "job resume-points", fmt.Sprintf("%032x", 2))
	a.says(exitRefused, "keelctl state drop", "job drop totals --yes")
}

func TestJobDropSparesRunningJobsAndSuccessors(t *testing.T) {
	a, c := newJobsAt(t)
	first := startFlinkJob(t, c, "billing", 1, 1).point(1).point(2)
	a.says(exitRefused, "is running", "job drop billing --yes")
	first.stop()
	successor := startFlinkJob(t, c, "billing", 2, 1)
	startFlinkJob(t, c, "search", 3, 3)
	a.says(exitUsage, successor.id+" in flink/jobs), which runs", "job drop billing --yes")
	a.says(exitRefused, "has completed no checkpoint yet", "job drop --yes", first.id)

	successor.checkpoint(3)
	a.says(exitUsage, "needs --yes", "job drop", first.id)
	a.says(exitDone, `"resumePoints": 2`, "job drop --dry-run -o json", first.id)
	a.prints("job resume-points", "point", "p1-1", "p1-2")
	a.says(exitDone, "with 2 marks and 2 resume points", "job drop --yes", first.id)
	a.prints("mark list", "id partitions", "m2-3 8")
	a.says(exitNotFound, "no job has", "job drop --yes", first.id)
}

func TestMarkReleaseTakesThePointsOfStoppedJobsOnly(t *testing.T) {
	a, c := newJobsAt(t)
	j := startFlinkJob(t, c, "billing", 1, 1).point(1)
	a.says(exitRefused, "cancel the job first", "mark release flink jobs p1-1 --yes")
	a.says(exitDone, "its resume points stay", "mark release --yes --label", j.id)
	a.prints("mark list", "name id", "jobs p1-1", "jobs.resume p1-1")
	j.stop()
	a.says(exitDone, "", "mark release flink jobs --yes --label", j.id)
	a.prints("mark list", "id")
}

func TestPointsOfAStoppedJobExpire(t *testing.T) {
	a, c := newJobsAt(t)
	running, stopped := startFlinkJob(t, c, "billing", 1, 1), startFlinkJob(t, c, "search", 2, 2)
	running.expiry, stopped.expiry = time.Millisecond, 600*time.Millisecond
	running.point(1)
	stopped.point(1).stop()
	a.prints("mark list", "name id", "jobs m1-1", "jobs p1-1", "jobs.resume p1-1", "jobs m2-1")
}

func TestAnIncompletePointNamesTheCheckpointThatHasOne(t *testing.T) {
	cl := cluster.New(t, cluster.Options{Shards: 3})
	a := jobsAt{t, strings.Join(cl.Endpoints(), ",")}
	j := startFlinkJob(t, cl.Client(), "billing", 1, 1).point(1)
	a.prints("job list", "backup", "<nil>")
	a.says(exitDone, "", "checkpoint create")
	j.write(j.partition(5).ReleaseOp(int32(5), j.pin(1)))
	a.says(exitUnhealthy, "keelctl checkpoint rollback 1 --dry-run", "job resume-points")
	a.says(exitUnhealthy, "7 of its 8 partitions", "job resume-points --all")
	a.says(exitDone, j.id, "checkpoint rollback 1 --dry-run")
	a.says(exitDone, j.id, "state drop flink jobs --dry-run")

	a.says(exitDone, "", "checkpoint rollback 1 --yes")
	a.prints("job list", "running backup", "false 1")
	a.says(exitDone, "", "shard split 1 --yes")
	cl.Stop(0)
	a.prints("job resume-points", "point whole", "p1-1 true")
}

func TestRecoveryPlanNamesJobsWithoutAQuorum(t *testing.T) {
	cl := cluster.New(t, cluster.Options{Shards: 3})
	j := startFlinkJob(t, cl.Client(), "billing", 1, 1).point(1)
	a := jobsAt{t, cl.Endpoints()[0]}
	a.says(exitDone, "", "checkpoint create")
	cl.Stop(1)
	cl.Stop(2)
	out := a.says(exitDone, j.id+" in flink/jobs) may lose its newest checkpoints",
		"cluster recover --lost n2,n3 --dry-run")
	if !regexp.MustCompile(`20\d\d-\d\d-\d\dT`).MatchString(out) || strings.Contains(out, "not all jobs") {
		t.Errorf("the plan lacks times or jobs: %s", out)
	}
}

func TestGuardedRollbackSparesTheJobsOfOtherKeyspaces(t *testing.T) {
	cl := cluster.New(t, cluster.Options{Shards: 3})
	c := cl.Client()
	j := startFlinkJob(t, c, "billing", 1, 1)
	rollBack := func(own string, refused bool) {
		t.Helper()
		err := c.RollBack(t.Context(), 1, keel.SparingOtherJobs(own))
		if refused != errors.Is(err, keel.ErrPrecondition) || refused && !strings.Contains(err.Error(), j.id) ||
			!refused && err != nil {
			t.Fatalf("sparing all but %s: %v", own, err)
		}
	}
	if _, err := c.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	rollBack("flights", true)
	j.checkpoint(1).stop()
	rollBack("flights", true) // its checkpoint would be lost
	rollBack("flink", false)
	rollBack("flights", false) // nothing is left of it
}

func TestJobListShowsRatesThrottlingAndRefusals(t *testing.T) {
	b := newBilling(t, 1)
	a, o := jobsAt{t, b.endpoint}, b.acquire(keel.KeyGroups{Hi: 128}, "w")
	calm := startFlinkJob(t, b.client, "calm", 1, 1)
	b.do("quota set k --mutations-per-second 100")
	b.consume(o, 150)
	b.consume(o, 160)
	b.do("quota set flink --stored-bytes 1B")
	for deadline := time.Now().Add(time.Minute); ; {
		_, err := b.client.Batch().Add(calm.partition(0).WriteOp(int32(0), calm.id, keel.Row{Value: []byte("v")})).
			Commit(t.Context())
		b.consume(o, 160+uint64(time.Minute-time.Until(deadline))/uint64(5*time.Millisecond))
		got := strings.Join(a.rows("job list", "name throttled refused rowsPerSecond"), "; ")
		if regexp.MustCompile(`^calm 0 [1-9].*; billing [1-9]\d* 0 [1-9]`).MatchString(got) {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(got, err)
		}
	}
}

func TestStatusWarnsOfMarksThatPileUp(t *testing.T) {
	a, c := newJobsAt(t)
	j := startFlinkJob(t, c, "billing", 1, 1)
	j.partitions = 1
	for n := 1; n <= 101; n++ {
		j.checkpoint(n)
	}
	a.prints("job list", "alerts rowsPerSecond", "[marks-pile-up] 0")
	tick, deadline := time.Tick(20*time.Millisecond), time.After(time.Minute)
	for !strings.Contains(a.says(exitDone, "", "cluster status"), "has 100 marks beyond") {
		select {
		case <-tick:
		case <-deadline:
			t.Fatal("the status has no warning")
		}
	}
}

// BenchmarkJobList lists jobs that each have 8 partitions, two checkpoints and two resume points.
func BenchmarkJobList(b *testing.B) {
	for _, jobs := range []int{100, 1000} {
		b.Run(fmt.Sprint(jobs), func(b *testing.B) {
			s := keeltest.New(b, keeltest.Options{Shards: 4, Start: time.Now()})
			c := s.Client()
			for n := 1; n <= jobs; n++ {
				j := startFlinkJob(b, c, "job", n, uint64(n))
				j.point(1).point(2)
			}
			for b.Loop() {
				if code, out,
					stderr := keelctl(s.Endpoint(), "job", "list", "-o", "jsonl"); strings.Count(out, "\n") != jobs {
					b.Fatalf("exit %d: %s", code, stderr)
				}
			}
		})
	}
}

// The cluster moves leaders by itself, above all after a restore, when the runbook uses these commands.
func TestListsAndDropsWaitForALeaderThatChanges(t *testing.T) {
	cl := cluster.New(t, cluster.Options{Shards: 3})
	a := jobsAt{t, cl.Endpoints()[0]}
	a.says(exitDone, "", "quota set flink --stored-bytes 1GiB")
	const jobs = 8
	for n := 1; n <= jobs; n++ {
		startFlinkJob(t, cl.Client(), fmt.Sprint("old", n), n, uint64(n)).point(1).stop()
	}
	for n := 1; n <= jobs; n++ {
		moved := make(chan struct{})
		go func() {
			defer close(moved)
			keelctl(a.endpoint, "shard", "transfer", "1", "--to", fmt.Sprint("n", 1+n%3))
		}()
		for done := false; !done; {
			select {
			case <-moved:
				done = true
			default:
				a.says(exitDone, "", []string{"job list", "quota list"}[n%2])
			}
		}
		a.says(exitDone, "", fmt.Sprint("job drop --yes old", n))
	}
	a.prints("job list", "name")
}

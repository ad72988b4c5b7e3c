package crashtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
	"github.com/keelstate/keelstate/tests/s3server"
)

// runbook runs the commands of docs/resume-points.md for Flink jobs, each of which is named after its output.
type runbook struct {
	operator
	flink *flink
	feed  *flinkFeed
	// ids has the id of each job, by its name.
	ids map[string]string
}

// follow runs the commands of a section in a shell with the variables, and returns what they print.
func (r *runbook) follow(section string, variables ...string) string {
	r.t.Helper()
	page, err := os.ReadFile("../../docs/resume-points.md")
	noError(r.t, err)
	block := regexp.MustCompile("(?s)### " + section + "\n.*?```sh\n([^`]+)```").FindSubmatch(page)
	if block == nil {
		r.t.Fatalf("the runbook has no commands under %q", section)
	}
	const tools = `keelctl() { "$KEELCTL" "$@"; }; flink() { "$FLINK_SH" "$FLINK_DIR" flink "$@"; }; `
	commands := strings.ReplaceAll(string(block[1]), "job.jar",
		`"-Dpipeline.name=$NAME" -p "$PARALLELISM" "$JAR" "$FLINK_DIR/input" "$FLINK_DIR/$NAME"`)
	cmd := exec.CommandContext(r.t.Context(), "bash", "-eu", "-c", tools+commands)
	cmd.Env = slices.Concat(cmd.Environ(), variables, []string{
		"KEELCTL=" + r.fleet.KeelctlBinary, "FLINK_SH=" + flinkScript, "FLINK_DIR=" + r.flink.home, "JAR=" + flightsJar,
		"KEELSTATE_ENDPOINTS=" + strings.Join(r.endpoints, ","), "KEELSTATE_TIMEOUT=2m"})
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := procs.Run(cmd); err != nil {
		r.t.Fatalf("%s: %v\n%s", section, err, &out)
	}
	return out.String()
}

type listedPoint struct {
	ID, Path   string
	Checkpoint int
}

// newestPoint has the checkpoint 0 if the job has no whole point.
func (r *runbook) newestPoint(id string) listedPoint {
	var list struct{ Items []listedPoint }
	eventually(r.t, "the points are listed", func() error { // not while a shard elects a leader
		out, err := r.ctl("job", "resume-points", "-o", "json")
		return errors.Join(err, json.Unmarshal(out, &list))
	})
	if at := slices.IndexFunc(list.Items, func(p listedPoint) bool { return p.ID == id }); at >= 0 {
		return list.Items[at]
	}
	return listedPoint{}
}

// awaitPoints waits until each job has taken two more points, and so has replaced those that it had.
func (r *runbook) awaitPoints() {
	for range 2 {
		before := map[string]int{}
		for _, id := range r.ids {
			before[id] = r.newestPoint(id).Checkpoint
		}
		for name, id := range r.ids {
			r.flink.await(name+" has a new resume point", func() error {
				if now := r.newestPoint(id); now.Checkpoint <= before[id] {
					return fmt.Errorf("its newest is %+v", now)
				}
				return nil
			})
		}
	}
}

func (r *runbook) stopJobs() {
	for _, id := range r.ids {
		r.follow("Stop the jobs", "JOB_ID="+id)
	}
}

func (r *runbook) resumeJobs(parallelism int) {
	var old []string
	for name, id := range r.ids {
		point := r.newestPoint(id).Path
		out := r.follow("Resume the jobs", "POINT="+point, "NAME="+name, "PARALLELISM="+strconv.Itoa(parallelism))
		if point == "" || !strings.Contains(out, point) {
			r.t.Fatalf("%s has the point %q, and the runbook shows:\n%s", name, point, out)
		}
		old, r.ids[name] = append(old, id), r.flink.submitted(out)
	}
	r.feed.goesOn("after the jobs were resumed")
	for _, id := range old {
		r.flink.await("the old job can be dropped", func() error {
			if got := r.try("job drop --dry-run " + id); got.code != 0 && got.code != 3 {
				return fmt.Errorf("%s", got.stderr)
			}
			return nil
		})
		// A job that has no marks of checkpoints goes with its points.
		if strings.Contains(r.do("mark list --label "+id), ", checkpoint ") {
			r.follow("Clean up", "OLD_JOB_ID="+id)
			if left := r.do("mark list --label " + id); strings.Contains(left, id) {
				r.t.Fatalf("the dropped job has left marks:\n%s", left)
			}
		}
	}
}

// Two Flink jobs and a Go job go through each disaster of the runbook, with Flink's default retention.
// The short form has one Flink job and one disaster.
func TestFlinkJobsSurviveTheDisastersOfTheRunbook(t *testing.T) {
	s3 := s3server.Run(t)
	o := operator{placeNodes(t, "node", "rocks"), current}
	o.args = []string{"--object-store", "s3://" + s3server.Bucket, "--object-store-endpoint", "http://" + s3.Endpoint}
	o.fleet.Env = []string{"AWS_ACCESS_KEY_ID=" + s3server.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3server.SecretKey}
	for i := range o.n {
		o.start(i)
	}
	o.found(3)
	f := startFlink(t, "state.backend.keelstate.endpoints: "+strings.Join(o.endpoints, ","),
		"state.backend.keelstate.resume-points.interval: 1 s",
		"state.backend.keelstate.cache-size: 8kb") // so the tasks read their disk tiers
	jobs := []string{"output", "second"}
	if testing.Short() {
		jobs = jobs[:1]
	}
	for range jobs {
		f.start("taskmanager")
	}
	r := &runbook{operator: o, flink: f, feed: f.feedFlights(jobs...), ids: map[string]string{}}
	r.feed.repeats = true
	f.await("the JobManager answers", func() error { return f.call(http.MethodGet, "overview", &struct{}{}) })
	for _, name := range r.feed.outputs {
		r.ids[name] = f.submitted(f.run("flink", "run", "--detached", "-Dpipeline.name="+name, "-p", "2", flightsJar,
			filepath.Join(f.home, "input"), filepath.Join(f.home, name)))
	}
	goJob := startFlights(o.nodes, current)
	goJob.during(func() { r.feed.goesOn("at first") })
	if !testing.Short() {
		f.jobManager.Kill()
		f.start("jobmanager")
		r.feed.goesOn("after the JobManager was killed")
	}
	r.awaitPoints()

	var backup struct{ Number int }
	var status struct{ Cluster string }
	o.decode("cluster status", &status)
	o.decode("checkpoint create", &backup)
	goJob.during(r.awaitPoints)
	goJob.process.Kill()
	for i := range o.n {
		o.kill(i)
		noError(t, o.n[i].Wipe())
		o.start(i)
	}
	r.stopJobs()
	noError(t, os.RemoveAll(filepath.Join(f.home, "checkpoints")))
	r.follow("All disks are lost", "NODES="+o.fleet.Members(), "OLD_CLUSTER="+status.Cluster)
	r.resumeJobs(1)
	if !testing.Short() {
		r.rollBackAndLoseMostNodes()
	}

	r.feed.finish()
	r.feed.judge()
	got := current.run(t, "flights", "--endpoints", r.endpoints[0], "--keyspace", "flights",
		"--input", flightsData+"flights-20k.csv", "--report", filepath.Join(goJob.dir, "report.csv"))
	if got.code != 0 {
		t.Fatalf("the restarted Go job: exit %d\n%s", got.code, got.stderr)
	}
	goJob.checkReport()
}

func (r *runbook) rollBackAndLoseMostNodes() {
	t, o := r.t, r.operator
	var backup struct{ Number int }
	o.decode("checkpoint create", &backup)
	r.awaitPoints()
	r.stopJobs()
	if plan := r.follow("Roll back", "CHECKPOINT="+strconv.Itoa(backup.Number)); !strings.Contains(plan,
		r.ids["second"]) {
		t.Errorf("the plan does not name the job:\n%s", plan)
	}
	r.resumeJobs(2)

	o.signal(0, syscall.SIGSTOP) // the survivor misses some checkpoints and points
	r.endpoints = o.endpoints[1:]
	r.feed.goesOn("without a node")
	r.awaitPoints()
	for _, i := range []int{1, 2} {
		o.kill(i)
		noError(t, o.n[i].Wipe())
	}
	o.kill(0)
	o.start(0)
	r.endpoints = o.fleet.Endpoints()[:1]
	r.stopJobs()
	r.follow("Most nodes are lost")
	r.resumeJobs(2)
}

package crashtest

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

const (
	flinkScript = "../../scripts/flink.sh"
	flightsJar  = "../../flink/flights/target/flights.jar"
)

// flink is ZooKeeper, a JobManager and its TaskManagers, as processes.
type flink struct {
	t          *testing.T
	home, rest string
	started    int
	// The JobManager that started last.
	jobManager    *procs.Process
	jobManagerLog string
}

// startFlink starts ZooKeeper and the JobManager, and does not wait for them. settings are lines of config.yaml.
func startFlink(t *testing.T, settings ...string) *flink {
	addrs, err := procs.FreeAddrs(3)
	noError(t, err)
	f := &flink{t: t, home: t.TempDir(), rest: addrs[0]}
	var ports []string
	for _, addr := range addrs {
		_, port, err := net.SplitHostPort(addr)
		noError(t, err)
		ports = append(ports, port)
	}
	f.run(append([]string{
		"init", ports[0], ports[1],
		"high-availability.type: zookeeper",
		"high-availability.storageDir: file://" + filepath.Join(f.home, "ha"),
		"high-availability.zookeeper.quorum: " + addrs[2],
		"high-availability.zookeeper.client.session-timeout: 10 s", // a killed JobManager leads so long
		"high-availability.zookeeper.client.max-retry-attempts: 20",
		"high-availability.zookeeper.client.retry-wait: 500 ms",
		"high-availability.zookeeper.client.tolerate-suspended-connections: true",
	}, settings...)...)
	f.start("zookeeper", ports[2])
	f.start("jobmanager")
	return f
}

func (f *flink) run(args ...string) string {
	f.t.Helper()
	out, err := exec.CommandContext(f.t.Context(), flinkScript, append([]string{f.home}, args...)...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("flink.sh %v: %v\n%s", args, err, out)
	}
	return string(out)
}

func (f *flink) start(role string, args ...string) *procs.Process {
	f.started++
	log := filepath.Join(f.home, fmt.Sprint(role, f.started, ".log"))
	p, err := procs.StartLogged(exec.Command(flinkScript, append([]string{f.home, role}, args...)...), log)
	noError(f.t, err)
	if role == "jobmanager" {
		f.jobManager, f.jobManagerLog = p, log
	}
	f.t.Cleanup(func() {
		p.Kill()
		if f.t.Failed() {
			f.t.Logf("the end of the log of %s:\n%s", filepath.Base(log), procs.Tail(log, 6000))
		}
	})
	return p
}

// call calls Flink's REST API and decodes the answer.
func (f *flink) call(method, path string, answer any) error {
	req, err := http.NewRequestWithContext(f.t.Context(), method, "http://"+f.rest+"/"+path, nil)
	if err != nil {
		return err
	}
	req.Close = true
	res, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", method, path, res.Status)
	}
	return json.NewDecoder(res.Body).Decode(answer)
}

// await is poll, and logs when the wait ends.
func (f *flink) await(what string, look func() error) {
	f.t.Helper()
	f.poll(what, look)
	f.t.Logf("%s %s", time.Now().Format(time.TimeOnly), what)
}

// poll is eventually with more patience: a JVM starts slowly on a busy machine.
func (f *flink) poll(what string, look func() error) {
	f.t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for err := look(); err != nil; err = look() {
		if time.Now().After(deadline) {
			f.t.Fatalf("waited in vain until %s: %v", what, err)
		}
		pause(f.t.Context(), 250*time.Millisecond)
	}
}

// submitFlights returns the job's path in the REST API.
func (f *flink) submitFlights(options ...string) string {
	f.await("the JobManager answers", func() error { return f.call(http.MethodGet, "overview", &struct{}{}) })
	return "jobs/" + f.submitted(f.run(append([]string{"flights"}, options...)...))
}

// submitted finds the job's id in the output of flink run.
func (f *flink) submitted(out string) string {
	id := regexp.MustCompile(`submitted with JobID (\w+)`).FindStringSubmatch(out)
	if id == nil {
		f.t.Fatalf("flink run names no job:\n%s", out)
	}
	return id[1]
}

func (f *flink) cancel(job string) {
	noError(f.t, f.call(http.MethodPatch, job+"?mode=cancel", &struct{}{}))
	f.poll("the job is cancelled", func() error {
		var answer struct{ Status string }
		if err := f.call(http.MethodGet, job+"/status", &answer); err != nil || answer.Status == "CANCELED" {
			return err
		}
		return fmt.Errorf("it is %s", answer.Status)
	})
}

// checkpoints returns the ids of the checkpoints that the latest JobManager has completed or found in
// ZooKeeper, and of those that it has restored. The REST API forgets them when the leader changes.
func (f *flink) checkpoints() (completed, restored []int) {
	log, err := os.ReadFile(f.jobManagerLog)
	noError(f.t, err)
	ids := func(pattern string) (ids []int) {
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(log, -1) {
			id, err := strconv.Atoi(string(match[1]))
			noError(f.t, err)
			ids = append(ids, id)
		}
		return ids
	}
	return ids(`(?:Completed|Trying to retrieve) checkpoint (\d+)`), ids(`Restoring job \w+ from Checkpoint (\d+) `)
}

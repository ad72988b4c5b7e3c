package crashtest

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
)

// The jar shares a class path with Flink and with its users' libraries.
func TestFlinkJarHasOnlyItsOwnPackages(t *testing.T) {
	jar, err := zip.OpenReader("../../flink/backend/target/keelstate-flink-2.2.jar")
	if err != nil {
		t.Fatalf("run make flink-jar: %v", err)
	}
	defer func() { noError(t, jar.Close()) }()
	allowed := regexp.MustCompile(`/$|^keelstate\.class$|^keelstate/v1/|^io/keelstate/(client|flink|shaded/(com/google|io/grpc|io/perfmark))/|` +
		`^META-INF/maven/io\.keelstate/keelstate-(client|flink)/pom\.properties$|` +
		`^META-INF/(MANIFEST\.MF|LICENSE\.txt|NOTICE\.txt|licenses?/.*\.txt|services/(io\.keelstate\..*|org\.apache\.flink\..*))$`)
	for _, file := range jar.File {
		if !allowed.MatchString(file.Name) {
			t.Errorf("the jar has %s", file.Name)
		}
	}
	for _, name := range []string{"LICENSE.txt", "licenses/NOTICE.txt", "licenses/NOTICE.netty.txt", "licenses/LICENSE.protobuf.txt"} {
		_, err := fs.Stat(jar, "META-INF/"+name)
		noError(t, err)
	}
}

// Real Flink processes, with the shaded jar in lib/, reach the cluster over TLS with the write role alone.
// They have one forwarded port, and nothing listens at the addresses that the nodes advertise.
func TestFlinkCountsOnceThroughKillsAndSplits(t *testing.T) {
	const parallelism = 3 // more than one TaskManager has slots, so that both run tasks
	c, certs, r := placeNodes(t, "node", "rocks"), t.TempDir(), seeded(t)
	ctl := func(line string, more ...string) []byte {
		t.Helper()
		out, err := c.ctl(append(strings.Fields(line+" --timeout 100s"), more...)...)
		noError(t, err)
		return out
	}
	for _, line := range []string{"init", "node n1", "node n2", "node n3", "client root --admin", "client job --write flink"} {
		ctl("certs "+line, "--certs-dir", certs)
	}
	for i, n := range c.n {
		n.Flags = []string{"--certs-dir", filepath.Join(certs, n.ID)}
		_, err := n.Hide()
		noError(t, err)
		c.start(i)
	}
	t.Setenv("KEELSTATE_CERTS_DIR", filepath.Join(certs, "root"))
	c.found(2)
	port, err := procs.Forward("127.0.0.1:0", c.endpoints...)
	noError(t, err)
	t.Cleanup(port.Close)

	disk := t.TempDir()
	hasCopies := func(want bool) func() error {
		return func() error {
			tables, err := filepath.Glob(filepath.Join(disk, "*", "CURRENT"))
			if len(tables) > 0 != want {
				return errors.Join(err, fmt.Errorf("the disk tiers are %q", tables))
			}
			return nil
		}
	}
	f := startFlink(t, "state.backend.keelstate.endpoints: "+port.Addr,
		"state.backend.keelstate.cache-size: 8kb", "state.backend.keelstate.disk.directories: "+disk,
		"state.backend.keelstate.tls-dir: "+filepath.Join(certs, "job"))
	taskManagers := []*procs.Process{f.start("taskmanager"), f.start("taskmanager")}
	job := f.submitFlights("--parallelism", strconv.Itoa(parallelism))
	feed := f.feedFlights("output")
	feed.goesOn("before the faults")
	f.await("the tasks have disk tiers", hasCopies(true))
	f.await("the log and the metrics show the detours", func() error { return f.showsDetours(job) })

	rounds := len(taskManagers)
	if testing.Short() {
		rounds = 1
	}
	for i := range rounds {
		shard := i + 1
		c.healthy()
		victim := c.leader(shard)
		if victim < 0 {
			victim = r.IntN(len(c.n))
		}
		ctl(fmt.Sprint("shard split ", shard, " --no-wait"))
		c.kill(victim)
		if i < rounds-1 { // else the TaskManager dies while its writes wait for the election
			feed.goesOn("without a node")
		}
		taskManagers[i].Kill()
		f.start("taskmanager")
		c.start(victim)
		feed.goesOn("after a TaskManager was killed")
		f.await("the shard is split", func() error { return splitsDone(c, i+1) })
	}
	marks := func() map[int]int { return marksByCheckpoint(t, ctl("mark list flink -o json")) }
	completed, restored := f.checkpoints()
	if len(completed) < 2 || len(restored) < rounds {
		t.Fatalf("checkpoints %v completed, and %v were restored", completed, restored)
	}
	f.await("the checkpoints so far have lost their marks", func() error { return released(completed, marks()) })

	// The next JobManager knows the marks only from ZooKeeper, and the cluster only from its configuration.
	f.jobManager.Kill()
	f.start("jobmanager")
	f.await("the next JobManager restores the job", func() error {
		if _, restored := f.checkpoints(); len(restored) == 0 {
			return errors.New("its log names no checkpoint")
		}
		return nil
	})
	feed.goesOn("after the JobManager was killed")
	feed.finish()
	f.cancel(job)
	feed.judge()
	f.await("the disk tiers are gone, also those of the killed TaskManagers", hasCopies(false))

	f.await("of the checkpoints that it knows, only the retained one has marks", func() error {
		completed, restored := f.checkpoints()
		if len(completed) < 2 || completed[0] > restored[0] {
			return fmt.Errorf("checkpoints %v completed, and %v were restored", completed, restored)
		}
		retained, marks := slices.Max(completed), marks()
		if marks[retained] != parallelism {
			return fmt.Errorf("checkpoint %d is retained, and the numbers of marks are %v", retained, marks)
		}
		t.Logf("checkpoints %v, restored %v; marks by checkpoint: %v", completed, restored, marks)
		return released(slices.DeleteFunc(completed, func(id int) bool { return id == retained }), marks)
	})
	c.healthy()
	c.agree()
}

func (f *flink) showsDetours(job string) error {
	logs, err := filepath.Glob(filepath.Join(f.home, "taskmanager*.log"))
	noError(f.t, err)
	if !slices.ContainsFunc(logs, func(path string) bool {
		log, err := os.ReadFile(path)
		return err == nil && strings.Contains(string(log), "Taking a detour")
	}) {
		return errors.New("no TaskManager has logged one")
	}
	var graph struct{ Vertices []struct{ ID string } }
	err = f.call(http.MethodGet, job, &graph)
	for _, vertex := range graph.Vertices {
		var metrics json.RawMessage
		err = errors.Join(err, f.call(http.MethodGet, job+"/vertices/"+vertex.ID+"/metrics", &metrics))
		if strings.Contains(string(metrics), "keelstate_client_detours") &&
			strings.Contains(string(metrics), "operation.write.keelstate_client_calls") {
			return nil
		}
	}
	return errors.Join(err, errors.New("no task has the client's metrics"))
}

func released(checkpoints []int, marks map[int]int) error {
	if slices.ContainsFunc(checkpoints, func(id int) bool { return marks[id] > 0 }) {
		return fmt.Errorf("checkpoints %v should have no marks, and the numbers of marks are %v", checkpoints, marks)
	}
	return nil
}

func splitsDone(c *nodes, want int) error {
	out, err := c.ctl("operation", "list", "-o", "jsonl", "--columns", "operation,phase")
	if err == nil && len(regexp.MustCompile(`split.*"done"`).FindAll(out, -1)) != want {
		return fmt.Errorf("the operations are %s", out)
	}
	return err
}

// marksByCheckpoint counts the marks in the output of keelctl mark list.
func marksByCheckpoint(t *testing.T, list []byte) map[int]int {
	var marks struct{ Items []struct{ Label string } }
	noError(t, json.Unmarshal(list, &marks))
	counts, label := map[int]int{}, regexp.MustCompile(`, checkpoint (\d+)$`)
	for _, mark := range marks.Items {
		if match := label.FindStringSubmatch(mark.Label); match != nil {
			id, err := strconv.Atoi(match[1])
			noError(t, err)
			counts[id]++
		}
	}
	return counts
}

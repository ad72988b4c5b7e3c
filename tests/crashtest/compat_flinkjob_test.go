package crashtest

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

// This file runs the programs of flink/compat with the backend's jar of one release, and knows what they must answer.

const currentJar = "../../flink/backend/target/keelstate-flink-2.2.jar"

// flinkLibraries are those of the release that make's FLINK selects. Flink 2.2 wrote the recorded snapshots.
var flinkLibraries = func() string {
	if os.Getenv("FLINK_RELEASE") == "2.3" {
		return "../../.deps/flink-2.3/lib/*"
	}
	return "../../.deps/flink/lib/*"
}()

// flinkRuntime is a release of Flink. Its function compiles the programs once, and returns their class path.
type flinkRuntime func() (string, error)

var (
	flink1 = newFlinkRuntime("flink-1", "../../.deps/flink-1.20/lib/*")
	flink2 = newFlinkRuntime("flink-2", flinkLibraries)
)

// newFlinkRuntime compiles against Flink alone, as users do with their jobs.
func newFlinkRuntime(layer, libraries string) flinkRuntime {
	return sync.OnceValues(func() (string, error) {
		classes := filepath.Join(binaries, layer)
		args := []string{"-J-XX:TieredStopAtLevel=1", "--release", "17", "-proc:none", "-Xlint:all,-classfile,-path",
			"-Werror", "-cp", libraries, "-d", classes}
		for _, folder := range []string{"java", layer} {
			// The pattern is valid.
			sources, _ := filepath.Glob("../../flink/compat/src/main/" + folder + "/io/keelstate/compat/*.java")
			args = append(args, sources...)
		}
		if out, err := exec.Command("javac", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("compiling flink/compat (make tools installs what it needs): %w\n%s", err, out)
		}
		return classes + ":" + libraries, nil
	})
}

// javaCommand has the options that suit a JVM that lives for a minute.
func javaCommand(t *testing.T, args ...string) *exec.Cmd {
	return exec.Command("java", append([]string{
		"-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Djava.io.tmpdir=" + t.TempDir(),
		"--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED",
	}, args...)...)
}

// program takes one jar, or several with colons between them.
func (r flinkRuntime) program(t *testing.T, jar, class string) *exec.Cmd {
	t.Helper()
	path, err := r()
	noError(t, err)
	for _, file := range filepath.SplitList(jar) {
		if _, err := os.Stat(file); err != nil {
			t.Fatalf("%v; run make flink-jars, or build/baseline.sh for a released jar", err)
		}
	}
	return javaCommand(t, "-Dlog4j2.configurationFile=../../flink/compat/log4j2.properties", "-cp", jar+":"+path,
		"io.keelstate.compat."+class)
}

// flinkJob is a JVM that runs one job after another against a node. Driver.java lists its commands, and
// Pipeline.java the job's own settings.
type flinkJob struct {
	t       *testing.T
	node    operator
	process *procs.Process
	in      io.Writer
	out     *bufio.Scanner
	log     string
	// operators are those of the running job that have every kind of state.
	operators []string
}

func newFlinkJob(node operator, jar string) *flinkJob { return flink2.job(node, jar) }

func (r flinkRuntime) job(node operator, jar string) *flinkJob {
	t := node.t
	cmd, log := r.program(t, jar, "Driver"), filepath.Join(t.TempDir(), "flink.log")
	stderr, err := os.Create(log)
	noError(t, err)
	defer stderr.Close()
	cmd.Stderr = stderr
	in, err := cmd.StdinPipe()
	noError(t, err)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	process, err := procs.Start(cmd)
	noError(t, err)
	t.Cleanup(func() {
		if process.Kill(); t.Failed() {
			t.Logf("the end of the log of Flink with %s:\n%s", jar, procs.Tail(log, 6000))
		}
	})
	j := &flinkJob{t: t, node: node, process: process, in: in, out: bufio.NewScanner(out), log: log}
	j.out.Buffer(nil, 1<<20)
	return j
}

// try returns the answer to a command. If the command or the job fails, the error has the stack trace.
func (j *flinkJob) try(command ...string) (answer []string, err error) {
	defer time.AfterFunc(4*time.Minute, j.process.Kill).Stop()
	if _, err := fmt.Fprintln(j.in, strings.Join(command, "\t")); err != nil {
		return nil, err
	}
	for j.out.Scan() {
		switch line := j.out.Text(); {
		case line == "ok":
			return answer, nil
		case line == "failed":
			return nil, errors.New(strings.Join(answer, "\n"))
		case strings.HasPrefix(line, "= "):
			answer = append(answer, line[2:])
		}
	}
	return nil, errors.Join(errors.New("the JVM has exited, or was killed for not answering"), j.out.Err())
}

func (j *flinkJob) do(command ...string) []string {
	j.t.Helper()
	answer, err := j.try(command...)
	if err != nil {
		j.t.Fatalf("%s: %v", command[0], err)
	}
	return answer
}

// tryStart starts a job from a snapshot, or empty. A setting is KEY=VALUE.
func (j *flinkJob) tryStart(from string, parallelism int, settings ...string) error {
	j.operators = []string{"sync", "async"}
	if slices.Contains(settings, withoutStateV2) {
		j.operators = j.operators[:1]
	}
	if from != "" {
		settings = append(settings, "execution.state-recovery.path="+from)
	}
	_, err := j.try(append([]string{
		"start",
		"state.backend.type=keelstate",
		"state.backend.keelstate.endpoints=" + strings.Join(j.node.endpoints, ","),
		"state.backend.keelstate.timeout=3 min",
		fmt.Sprint("parallelism.default=", parallelism),
		"restart-strategy.type=none",
		"execution.async-state.active-buffer-timeout=5",
		"execution.checkpointing.interval=10000 d",
		"execution.checkpointing.min-pause=300 d", // Flink 2.3 takes the first checkpoint after it
		"execution.checkpointing.dir=file://" + filepath.Join(j.node.root(), "flink"),
		"execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION",
	}, settings...)...)
	return err
}

const withoutStateV2 = "compat.async=false"

func (j *flinkJob) start(from string, parallelism int, settings ...string) {
	j.t.Helper()
	noError(j.t, j.tryStart(from, parallelism, settings...))
}

func (j *flinkJob) write(rounds ...int) {
	j.t.Helper()
	for _, round := range rounds {
		j.do("write", fmt.Sprint(round))
	}
}

// checkpoint returns the checkpoint's directory.
func (j *flinkJob) checkpoint() string {
	j.t.Helper()
	return strings.TrimPrefix(j.do("checkpoint")[0], "file:")
}

// savepoint takes one of the format CANONICAL or NATIVE, and returns its directory.
func (j *flinkJob) savepoint(format string) string {
	j.t.Helper()
	return strings.TrimPrefix(j.do("savepoint", format, "file://"+filepath.Join(j.node.root(), "flink"))[0], "file:")
}

// nodeForFlink starts a cluster of one node at the newest version that the release supports.
func nodeForFlink(t *testing.T, r release) operator {
	o := singleNode(t, r, r, "rocks")
	o.start(0)
	o.do("cluster init --shards 2 --nodes n1=" + o.n[0].Raft)
	o.healthy()
	return o
}

// expectState reads every state of every key, which must be as the rounds from 1 have left it.
func (j *flinkJob) expectState(rounds int) {
	j.t.Helper()
	j.expectLines("read", wantedState(j.operators, rounds, false))
}

// finish checks the state, fires the timers and windows, and cancels the job.
func (j *flinkJob) finish(rounds int) {
	j.t.Helper()
	j.expectState(rounds)
	j.expectLines("fire", wantedTimers(j.operators, rounds))
	j.do("cancel")
}

func (j *flinkJob) expectLines(command string, want []string) {
	j.t.Helper()
	got := slices.Sorted(slices.Values(j.do(command)))
	if slices.Sort(want); !slices.Equal(got, want) {
		without := func(a, b []string) string {
			only := slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) })
			return strings.Join(only, "\n")
		}
		j.t.Fatalf("%s gave %d lines, want %d\nunexpected:\n%s\nmissing:\n%s",
			command, len(got), len(want), without(got, want), without(want, got))
	}
}

const flinkKeys = 12

// wantedState is the answer to "read". expired says that the TTL of all entries has passed.
func wantedState(operators []string, rounds int, expired bool) (lines []string) {
	for key := range flinkKeys {
		var list []string
		entries, sum, digits := "", 0, "rounds "
		for round := 1; round <= rounds; round++ {
			number := 100*key + round
			list, sum, digits = append(list, fmt.Sprint(number)), sum+number, digits+fmt.Sprint(round)
			if round > rounds-2 {
				entries += fmt.Sprintf(" u%d=%d", round, number)
			}
		}
		states := map[string]string{"large": ""}
		for name, value := range map[string]string{
			"value": fmt.Sprint("v", 100*key+rounds), "list": strings.Join(list, " "), "map": entries[1:],
			"sum": fmt.Sprint(sum), "digits": digits,
		} {
			if states[name], states["ttl-"+name] = value, value; expired {
				states["ttl-"+name] = ""
			}
		}
		states["map"] = "null=null" + entries
		if key == 0 {
			large := make([]byte, 1_200_000)
			for i := range large {
				large[i] = byte(i/10_000 + rounds)
			}
			states["large"] = fmt.Sprint(len(large), " bytes with CRC ", crc32.ChecksumIEEE(large))
		}
		for _, operator := range operators {
			for name, value := range states {
				lines = append(lines, fmt.Sprintf("%s k%d %s: %s", operator, key, name, value))
			}
		}
	}
	return lines
}

// wantedTimers is the answer to "fire". Each round deletes the event timer of two rounds before.
func wantedTimers(operators []string, rounds int) (lines []string) {
	for key := range flinkKeys {
		windows := map[int]string{}
		for round := 1; round <= rounds; round++ {
			windows[round-round%2] += fmt.Sprint(" ", round)
			lines = append(lines, fmt.Sprintf("sync k%d alarm: %d", key, round))
			for _, operator := range operators {
				if round > rounds-2 {
					lines = append(lines, fmt.Sprintf("%s k%d timer: %d", operator, key, round))
				}
			}
		}
		for start, contents := range windows {
			lines = append(lines, fmt.Sprintf("window k%d from %d:%s", key, start, contents))
		}
	}
	return lines
}

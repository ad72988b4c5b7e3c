package flinkjob

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/keelstate/keelstate/tests/procs"
)

//go:embed config.yaml
var fixedConfig string

// folder is the run's directory, as an absolute path.
type folder string

func (f folder) log() string         { return filepath.Join(string(f), "flink.log") }
func (f folder) events() string      { return filepath.Join(string(f), "flink-events.log") }
func (f folder) scratch() string     { return filepath.Join(string(f), "flink", "tmp") }
func (f folder) checkpoints() string { return filepath.Join(string(f), "flink", "checkpoints") }

// command is a line for the job's class Main.
type command struct {
	Do          string `json:"do"`
	Job         string `json:"job"`
	From        string `json:"from,omitempty"`
	Claim       bool   `json:"claim"`
	Parallelism int    `json:"parallelism"`
	Seed        int64  `json:"seed"`
}

// jvm is a Flink cluster in one process.
type jvm struct {
	process *procs.Process
	input   io.Writer
	events  *os.File
}

// start does not wait for Flink. The caller calls close, also after an error.
func (j *jvm) start(setup Setup, dir folder, endpoints []string) (err error) {
	scratch := dir.scratch()
	config := fixedConfig + fmt.Sprintf(`
state.backend.keelstate.endpoints: %q
state.backend.keelstate.keyspace: %s
state.backend.keelstate.resume-points.keep: %d
execution.checkpointing.dir: %q
taskmanager.numberOfTaskSlots: %d
`, strings.Join(endpoints, ","), keyspace, keptPoints, "file://"+dir.checkpoints(), maxParallelism)
	if err := errors.Join(os.RemoveAll(scratch), os.MkdirAll(scratch, 0o755),
		os.WriteFile(filepath.Join(scratch, "config.yaml"), []byte(config), 0o644)); err != nil {
		return err
	}
	if j.events, err = os.OpenFile(dir.events(), os.O_CREATE|os.O_RDONLY, 0o644); err != nil {
		return err
	}
	if _, err := j.events.Seek(0, io.SeekEnd); err != nil { // earlier episodes have judged the rest
		return err
	}
	classes := []string{filepath.Join(setup.Home, "lib", "*"), setup.BackendJar, setup.JobJar}
	cmd := exec.Command("java", "-Xms128m", "-Xmx256m", "-XX:MetaspaceSize=128m", "-XX:+ExitOnOutOfMemoryError",
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
		"--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-opens=java.base/java.util=ALL-UNNAMED",
		"-Djava.io.tmpdir="+scratch, "-Dlog4j.configurationFile=chaos-log4j.properties", "-Dchaos.events="+dir.events(),
		"-cp", strings.Join(classes, string(os.PathListSeparator)), "io.keelstate.chaos.Main", scratch)
	cmd.Dir = string(dir) // a JVM that crashes leaves its report there
	if j.input, err = cmd.StdinPipe(); err != nil {
		return err
	}
	j.process, err = procs.StartLogged(cmd, dir.log())
	return err
}

// send fails only if the JVM has exited, which the next wait reports with its cause.
func (j *jvm) send(c command) { _ = json.NewEncoder(j.input).Encode(c) }

func (j *jvm) close() {
	j.process.Kill()
	if j.events != nil {
		j.events.Close()
	}
}

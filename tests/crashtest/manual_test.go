package crashtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

// TestCrashManualWorksAsTyped follows the introductory pages on one cluster. It saves each
// go block as the tutorial's job, and runs each "$ " command of a console block in a shell that
// has the variables of the one before. A command must succeed and print the lines below it, if there are any.
func TestCrashManualWorksAsTyped(t *testing.T) {
	t.Parallel()
	r := newManualReader(t)
	blocks := regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	for _, page := range []string{"tutorial.md", "concepts.md", "choosing.md"} {
		text, err := os.ReadFile(filepath.Join("../../docs", page))
		noError(t, err)
		commands := 0
		for _, block := range blocks.FindAllStringSubmatch(r.adapt.Replace(string(text)), -1) {
			switch kind, body := block[1], block[2]; {
			case kind == "go":
				noError(t, os.WriteFile(filepath.Join(r.dir, "_tutorial", "job.go"), []byte(body), 0o644))
			case kind == "console" && strings.HasPrefix(body, "$ "):
				for _, step := range strings.Split(strings.ReplaceAll(body[2:], "\\\n", ""), "\n$ ") {
					command, want, _ := strings.Cut(step, "\n")
					if got := r.run(command); want != "" && !printsAsShown(got, want) {
						t.Fatalf("%s: %s\nprinted:\n%sthe page shows:\n%s", page, command, got, want)
					}
					commands++
				}
			default:
				t.Fatalf("%s has a block that this test cannot run:\n%s", page, block[0])
			}
		}
		if commands == 0 {
			t.Fatalf("%s has no commands", page)
		}
	}
}

// printsAsShown compares whole outputs. "..." matches any text within a line.
func printsAsShown(got, shown string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(shown)), `\.\.\.`, ".+")
	return regexp.MustCompile("^" + pattern + "$").MatchString(strings.TrimSpace(got))
}

// manualReader stands in for a clone: a directory with bin/keelctl and .keelstate/, in which
// Go finds this module. Its nodes have free ports in place of those of `make up`.
type manualReader struct {
	t     *testing.T
	dir   string
	fleet procs.Cluster
	adapt *strings.Replacer
}

func newManualReader(t *testing.T) *manualReader {
	noError(t, errors.Join(programs["node"](), programs["keelctl"]()))
	dir := t.TempDir()
	r := &manualReader{t: t, dir: dir, fleet: procs.Cluster{
		Dir: filepath.Join(dir, ".keelstate"), NodeBinary: filepath.Join(binaries, "node"), KeelctlBinary: filepath.Join(binaries, "keelctl"),
		Flags: []string{"--memory", "256MiB", "--object-store", "file://" + filepath.Join(dir, ".keelstate", "objects")},
	}}
	t.Cleanup(r.fleet.Kill)
	pairs := []string{"10 * time.Second", "4 * time.Minute"} // the job's deadline, for a busy machine
	for i := range 3 {
		n, err := r.fleet.Add()
		noError(t, err)
		pairs = append(pairs, fmt.Sprint("127.0.0.1:", 7401+i), n.GRPC)
	}
	r.adapt = strings.NewReplacer(pairs...)
	module, err := filepath.Abs("../..")
	noError(t, err)
	r.run(fmt.Sprintf("mkdir bin .keelstate && ln -s %q bin/keelctl && go work init %q", r.fleet.KeelctlBinary, module))
	return r
}

// run returns the standard output of a command, which must succeed.
func (r *manualReader) run(command string) string {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Minute)
	defer cancel()
	if command == "make up" {
		r.up(ctx)
		return ""
	}
	const keepVariables = `[ ! -f variables ] || . ./variables; trap 'declare -p $(compgen -e | grep -E "^([a-z]|KEELSTATE_)") >variables' EXIT; `
	cmd := exec.CommandContext(ctx, "bash", "-a", "-e", "-o", "pipefail", "-c", keepVariables+command)
	cmd.Dir = r.dir
	cmd.Env = append(cmd.Environ(), "KEELSTATE_TIMEOUT=4m")
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with its background jobs
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := procs.Run(cmd); err != nil {
		r.t.Fatalf("%s: %v\n%s%s\nthe end of n1's log:\n%s", command, err, &stdout, &stderr, procs.Tail(r.fleet.Nodes[0].Log, 20))
	}
	return stdout.String()
}

// up does what scripts/up.sh does: it starts the nodes that do not run, and waits for a healthy cluster.
func (r *manualReader) up(ctx context.Context) {
	for _, n := range r.fleet.Nodes {
		if !n.Running() {
			noError(r.t, n.Start(ctx))
			noError(r.t, os.WriteFile(n.Dir+".pid", []byte(strconv.Itoa(n.Cmd.Process.Pid)), 0o644))
		}
	}
	noError(r.t, r.fleet.Init(ctx))
}

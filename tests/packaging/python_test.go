//go:build packages

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/internal/venv"
	"github.com/keelstate/keelstate/tests/procs"
)

// TestPythonWheel uses the wheel as a user's project does, with the newest libraries and the extra metrics,
// and with the oldest libraries that it accepts. The stage slow runs it too.
func TestPythonWheel(t *testing.T) {
	dir := t.TempDir()
	node, source, project := filepath.Join(dir, "keelstate-node"), filepath.Join(dir, "source"), filepath.Join(dir, "project")
	check(t, procs.Build(node, "cmd/node"))
	check(t, os.CopyFS(source, os.DirFS("../../clients/python"))) // pip builds in place
	check(t, os.CopyFS(project, os.DirFS("testdata/python")))
	python := func(t *testing.T, path, binary string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), venv.Python(t), append([]string{"-B"}, args...)...)
		cmd.Dir = project
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+path, "KEELSTATE_NODE_BINARY="+binary)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	pip := func(t *testing.T, args ...string) {
		if out, err := python(t, "", "", append([]string{"-m", "pip"}, args...)...); err != nil {
			t.Fatalf("pip %v: %v\n%s", args, err, out)
		}
	}
	pip(t, "wheel", "--no-index", "--no-deps", "--no-build-isolation", "--wheel-dir", dir, source)
	check(t, os.RemoveAll(source))
	wheels, err := filepath.Glob(filepath.Join(dir, "keelstate-*-py3-none-any.whl"))
	if err != nil || len(wheels) != 1 {
		t.Fatalf("the wheels are %v, %v", wheels, err)
	}

	for _, libraries := range []string{"newest", "oldest"} {
		t.Run(libraries, func(t *testing.T) {
			site := t.TempDir()
			pytest, passed := []string{"-m", "pytest", "-p", "no:cacheprovider", "-q"}, "6 passed"
			if libraries == "oldest" {
				pytest, passed = append(pytest, "--ignore", "test_metrics.py"), "3 passed" // without the extra
				pip(t, append([]string{"install", "--target", site, "pytest", wheels[0]}, oldestLibraries(t)...)...)
			} else {
				pip(t, "install", "--target", site, "pytest", "opentelemetry-sdk==1.46.2", wheels[0]+"[metrics]")
			}
			out, err := python(t, site, "", "-c", "import grpc, google.protobuf as p; print(grpc.__file__); print(p.__file__)")
			if err != nil || strings.Count("\n"+out, "\n"+site) != 2 {
				t.Fatalf("the libraries are not from %s: %v\n%s", site, err, out)
			}
			if out, err := python(t, site, node, pytest...); err != nil || !strings.Contains(out, passed) {
				t.Errorf("with a node: %v\n%s", err, out)
			}
			if out, err := python(t, site, node+"-absent", pytest...); err == nil || !strings.Contains(out, "set KEELSTATE_NODE_BINARY to its path") {
				t.Errorf("without a node: %v\n%s", err, out)
			}
			// Both facades have batches. Single writes are routed in the blocking one, and streamed in asyncio.
			facade, result := "aio", " 0 failed, 0 skipped"
			if libraries == "oldest" {
				facade, result = "blocking", " 0 failed, 2 skipped" // the two scenarios of metrics need the extra
			}
			suite := exec.CommandContext(t.Context(), "go", "run", "../../client/internal/protocolsuite", "-parallel=8",
				venv.Python(t), "-B", "../../clients/python/tests/protocol_driver.py", facade)
			suite.Env = append(suite.Environ(), "PYTHONPATH="+site)
			if out, err := suite.CombinedOutput(); err != nil || !strings.Contains(string(out), result) {
				t.Errorf("the protocol suite: %v\n%s", err, out)
			}
		})
	}
}

// oldestLibraries pins each dependency of the client to its lower bound.
func oldestLibraries(t *testing.T) []string {
	project, err := os.ReadFile("../../clients/python/pyproject.toml")
	check(t, err)
	bounds := regexp.MustCompile(`(?m)^dependencies = \["(.*)"\]$`).FindSubmatch(project)
	if bounds == nil {
		t.Fatal("pyproject.toml names no dependencies")
	}
	return strings.Split(strings.ReplaceAll(string(bounds[1]), ">=", "=="), `", "`)
}

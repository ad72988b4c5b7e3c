package compat

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestCompatPythonAPI(t *testing.T) {
	EachReleased(t, func(t *testing.T, b Baseline) {
		if b.ClusterVersion < 3 {
			return // before the Python client
		}
		// When a release is recorded, this runs in its tree, which may have no build/python.sh.
		python := os.Getenv("KEELSTATE_PYTHON")
		if python == "" {
			run(t, exec.CommandContext(t.Context(), "../../build/python.sh"))
			python = "../../.deps/python/bin/python"
		}
		cmd := exec.CommandContext(t.Context(), python, "-B", "python_api.py")
		cmd.Env = append(os.Environ(), "PYTHONPATH=../../clients/python/src")
		b.Check(t, "python.txt", strings.Split(strings.TrimSpace(run(t, cmd)), "\n"))
	})
}

package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const (
	module         = "github.com/keelstate/keelstate"
	apidiffVersion = "v0.0.0-20261121134650-e1094eeca1b5"
)

// apidiff returns a command for the pinned apidiff, which it installs once.
func apidiff(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	dir, err := filepath.Abs("../../../.deps/apidiff-" + apidiffVersion)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "apidiff")
	if _, err := os.Stat(path); err != nil {
		install := exec.Command("go", "install", "golang.org/x/exp/cmd/apidiff@"+apidiffVersion)
		install.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=-mod=mod")
		if out, err := install.CombinedOutput(); err != nil {
			t.Fatalf("installing apidiff: %v\n%s", err, out)
		}
	}
	return exec.Command(path, args...)
}

func TestCompatGoAPI(t *testing.T) {
	mode := "-incompatible"
	if *Recording {
		mode = "-w"
	}
	cmd := apidiff(t, "-m", mode, Path("api.zip"), module)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	changes, err := cmd.Output()
	if err != nil {
		t.Fatalf("apidiff: %v\n%s", err, &stderr)
	}
	if len(changes) > 0 {
		t.Errorf("incompatible changes to the exported Go API:\n%s", changes)
	}
}

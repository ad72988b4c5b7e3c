// Package venv finds the Python environment that build/python.sh makes.
package venv

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Python returns the interpreter that has the client's libraries. It makes the environment if that is missing.
func Python(t testing.TB) string {
	t.Helper()
	path, err := python()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var python = sync.OnceValues(func() (string, error) {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("finding the checkout: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(module)))
	if out, err := exec.Command(filepath.Join(root, "build/python.sh")).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build/python.sh: %w\n%s", err, out)
	}
	return filepath.Join(root, ".deps/python/bin/python"), nil
})

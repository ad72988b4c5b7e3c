package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// outside is a module that may not import this one's internal packages.
const outside = "example.com/outside"

func TestCompatOutsideProgramCompiles(t *testing.T) {
	files := map[string][]byte{}
	for _, commit := range []string{"9804e1a", "77413c2"} {
		source, err := os.ReadFile("testdata/" + commit + "/program.go.txt")
		noError(t, err)
		files["at"+commit+"/program.go"] = source
	}
	compileOutside(t, files)
}

// compileOutside compiles files, tests included, as a module that requires this tree.
// It links nothing, and has the same dependencies, so it shares Go's build cache.
func compileOutside(t *testing.T, files map[string][]byte) {
	t.Helper()
	root, err := filepath.Abs("../..")
	noError(t, err)
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	noError(t, err)
	files["go.mod"] = append(bytes.Replace(mod, []byte(module), []byte(outside), 1),
		"\nrequire "+module+" v0.0.0\nreplace "+module+" => "+strconv.Quote(root)+"\n"...)
	files["go.sum"], err = os.ReadFile(filepath.Join(root, "go.sum"))
	noError(t, err)
	cmd := exec.Command("go", "list", "-export", "-test", "./...")
	cmd.Dir = t.TempDir()
	for name, content := range files {
		path := filepath.Join(cmd.Dir, name)
		noError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		noError(t, os.WriteFile(path, content, 0o644))
	}
	if run(t, cmd) == "" {
		t.Fatal("no package was compiled")
	}
}

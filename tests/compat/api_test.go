package compat

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	module         = "github.com/keelstate/keelstate"
	rawMessage     = "encoding/json.RawMessage"
	apidiffVersion = "v0.0.0-20261211212107-2c960c75c82f"
)

// apidiff returns a command for the pinned apidiff, which it installs once.
func apidiff(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	dir, err := filepath.Abs("../../.deps/apidiff-" + apidiffVersion)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "apidiff")
	if _, err := os.Stat(path); err != nil {
		install := exec.Command("go", "install", "golang.org/x/exp/cmd/apidiff@"+apidiffVersion)
		install.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=-mod=mod -gcflags=all=-dwarf=false")
		if out, err := install.CombinedOutput(); err != nil {
			t.Fatalf("installing apidiff: %v\n%s", err, out)
		}
	}
	return exec.Command(path, args...)
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd.Path, err, &stderr)
	}
	return string(out)
}

func TestCompatGoAPI(t *testing.T) {
	EachReleased(t, func(t *testing.T, b Baseline) {
		if Recording() {
			run(t, apidiff(t, "-m", "-w", b.Path("api.zip"), module))
		} else if changes := breaking(run(t, apidiff(t, "-m", "-incompatible", b.Path("api.zip"), module))); len(changes) > 0 {
			t.Errorf("incompatible changes to the exported Go API:\n%s", strings.Join(changes, "\n"))
		}
	})
}

var (
	// internalPath matches the path of an internal package up to its last element.
	internalPath = regexp.MustCompile(`[\w./-]*\binternal/([\w-]+/)*`)
	changedType  = regexp.MustCompile(`: changed from (.*) to (.*)$`)
)

// breaking returns the lines of apidiff's report, without those that only say that
// a type in an exported signature comes from an internal package that has moved.
// No program outside the module can name such a type. It also leaves out the change of
// json.RawMessage into an alias, which Go 1.27 made after the releases were recorded.
func breaking(report string) (changes []string) {
	for line := range strings.Lines(report) {
		line = strings.TrimSpace(line)
		if m := changedType.FindStringSubmatch(line); m != nil && m[1] != m[2] &&
			internalPath.ReplaceAllString(m[1], "internal/") == internalPath.ReplaceAllString(m[2], "internal/") {
			continue
		}
		if m := changedType.FindStringSubmatch(line); m != nil && strings.Contains(m[1], rawMessage) &&
			m[1] == strings.ReplaceAll(m[2], "encoding/json/jsontext.Value", rawMessage) {
			continue
		}
		changes = append(changes, line)
	}
	return changes
}

// The real apidiff judges a small module, since the filter depends on its wording.
func TestCompatGoAPIAllowsOnlyInternalMoves(t *testing.T) {
	write := func(internal, signature string) string {
		dir := t.TempDir()
		noError(t, os.CopyFS(dir, fstest.MapFS{
			"go.mod":           {Data: []byte("module example.com/m\n\ngo 1.24\n")},
			internal + "/t.go": {Data: []byte("package base\n\ntype T struct{ A int }\n\ntype U int\n")},
			"api/api.go": {Data: fmt.Appendf(nil, "package api\n\nimport \"example.com/m/%s\"\n\ntype S struct{ F []base.T }\n\nfunc F%s {}\n",
				internal, signature)},
		}))
		return dir
	}
	in := func(dir string, args ...string) string {
		cmd := apidiff(t, append(append([]string{"-m"}, args...), "example.com/m")...)
		cmd.Dir = dir
		return run(t, cmd)
	}
	old := filepath.Join(t.TempDir(), "api.zip")
	in(write("internal/base", "(base.T)"), "-w", old)
	for _, c := range []struct {
		internal, signature string
		breaks              bool
	}{
		{"internal/core/base", "(base.T)", false},
		{"api/internal/base", "(base.T)", false},
		{"internal/core/base", "(base.U)", true},
		{"internal/core/base", "(base.T, int)", true},
		{"internal/base", "()", true},
	} {
		if changes := breaking(in(write(c.internal, c.signature), "-incompatible", old)); (len(changes) > 0) != c.breaks {
			t.Errorf("%+v: got %q", c, changes)
		}
	}
}

func TestCompatGoAPIAllowsOnlyTheAliasOfRawMessage(t *testing.T) {
	for change, breaks := range map[string]bool{
		"encoding/json.RawMessage to encoding/json/jsontext.Value":           false,
		"Codec[encoding/json.RawMessage] to Codec[encoding/json.RawMessage]": false,
		"encoding/json.RawMessage to []byte":                                 true,
		"encoding/json.RawMessage to *encoding/json/jsontext.Value":          true,
		"Codec[int] to Codec[int]":                                           true,
	} {
		if changes := breaking("- ./p.V: changed from " + change); (len(changes) > 0) != breaks {
			t.Errorf("%s: got %q", change, changes)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

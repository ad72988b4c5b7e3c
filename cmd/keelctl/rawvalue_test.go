package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestValuesFromFilesComeBackRaw(t *testing.T) {
	t.Parallel()
	on := cluster.New(t, cluster.Options{Nodes: 1}).Endpoints()[0]
	do := func(want int, stdin, line string, more ...string) string {
		t.Helper()
		var stdout, stderr strings.Builder
		args := append(strings.Fields(line+" --timeout 1m --endpoints "+on), more...)
		if code := run(t.Context(), args, environment{stdin: strings.NewReader(stdin), stdout: &stdout, stderr: &stderr}); code != want {
			t.Fatalf("%s: exit %d, %s", line, code, &stderr)
		}
		return stdout.String()
	}
	largest := strings.Repeat("\x00\xff\\\n", maxValueBytes/4)
	for i, c := range []struct{ kind, typ, write, flags, in, out string }{
		{"value", "bytes", "set", "", largest, largest},
		{"value", "bytes", "set", "", "", ""},
		{"value", "bytes", "set", "--hex", "00\nff\n", "00ff"},
		{"value", "string", "cas --if-absent", "", " two\r\nlines\n", " two\r\nlines\n"},
		{"map", "json", "put", "--user-key u", "{\n \"a\": 1}\n", "{\n \"a\": 1}\n"},
		{"list", "string", "add", "", "a\tb", "a\tb\n"},
		{"reducing", "int64 --function sum", "add", "", "\ufeff-5\r\n", "-5"},
	} {
		do(exitDone, "", fmt.Sprintf("state declare k s%d --kind %s --value-type %s", i, c.kind, c.typ))
		do(exitDone, c.in, fmt.Sprintf("%s %s k s%d --key 6b %s --value-file -", c.kind, c.write, i, c.flags))
		if got := do(exitDone, "", fmt.Sprintf("%s get k s%d --key 6b %s -o raw", c.kind, i, c.flags)); got != c.out {
			t.Errorf("%s of %s: got %.40q, want %.40q", c.kind, c.typ, got, c.out)
		}
	}
	do(exitFailed, largest+"x", "value set k s0 --key 6b --value-file -")
	do(exitNotFound, "", "value get k s0 --key absent -o raw")

	file := filepath.Join(t.TempDir(), "my value")
	if err := os.WriteFile(file, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	for arg, want := range map[string]string{"-": "-", "@" + file: "@" + file, "--value-file=" + file: "content"} {
		do(exitDone, "stdin", "value set k s0 --key 6b", arg)
		if got := do(exitDone, "", "value get k s0 --key 6b -o raw"); got != want {
			t.Errorf("%s stored %q", arg, got)
		}
	}
}

package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

const bulkGolden = "../internal/bulk/testdata/golden/v1/"

// shell runs command lines against a cluster.
type shell struct {
	*testing.T
	endpoint string
}

func newShell(t *testing.T, shards int) shell {
	return shell{t, cluster.New(t, cluster.Options{Nodes: 1, Shards: shards}).Endpoints()[0]}
}

func (s shell) args(line string) []string {
	return append([]string{"--endpoints", s.endpoint, "--timeout", "2m"}, strings.Split(line, " ")...)
}

func (s shell) run(in io.Reader, line string) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	code = run(context.Background(), s.args(line), environment{stdin: in, stdout: &out, stderr: &errs})
	return code, out.String(), errs.String()
}

// expect checks the exit code and a part of the output, and returns stdout.
func (s shell) expect(stdin, line string, code int, part string) string {
	s.Helper()
	got, stdout, stderr := s.run(strings.NewReader(stdin), line)
	if got != code || !strings.Contains(stdout+stderr, part) {
		s.Fatalf("%s < %.80q: exit %d, want %d and %q: %.500s%s", line, stdin, got, code, part, stdout, stderr)
	}
	return stdout
}

func (s shell) do(lines ...string) (stdout string) {
	s.Helper()
	for _, line := range lines {
		stdout += s.expect("", line, exitDone, "")
	}
	return stdout
}

func (s shell) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s shell) same(got, want string) {
	s.Helper()
	if got != want {
		s.Fatalf("got:\n%.9000s\nwant:\n%.9000s", got, want)
	}
}

func (s shell) golden(name, got string) {
	s.Helper()
	if os.Getenv("KEELSTATE_REWRITE") != "" {
		s.check(os.WriteFile(bulkGolden+name, []byte(got), 0o644))
	}
	want, err := os.ReadFile(bulkGolden + name)
	s.check(err)
	s.same(got, string(want))
}

func bulkCommands(t *testing.T, endpoint string) map[string]string {
	s, file := shell{t, endpoint}, filepath.Join(t.TempDir(), "k.jsonl.gz")
	printed := s.do("export k -o json --file " + file)
	s.expect("", "export k --file "+file, exitRefused, "--overwrite")
	s.expect("", "export k none --overwrite --file "+file, exitNotFound, "k/none")
	s.do("import " + file + " copy")
	s.same(s.do("export copy r --format csv"), s.do("export k r --format csv"))
	return map[string]string{"keelctl export": printed}
}

func TestExportRoundTripKeepsEveryKind(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 1})
	from, to := shell{t, c.Endpoints()[0]}, newShell(t, 2)
	from.do("state declare k bytes --kind value --value-type bytes --ttl 30d",
		`value set k bytes \xff\x00 --key a`, "value set k bytes  --key a --namespace=", "value set k bytes \x1b\u009bé --key= --namespace w",
		"state declare k floats --kind list --value-type float64 --ttl 1d --ttl-time event", "list add-all k floats --key a -- NaN -0 0 -Inf 0.1 5e-324 1e300",
		"state declare t map --kind map --key-type tuple(int64,bool,bytes) --user-key-type int32 --value-type json",
		`map put t map --key (9007199254740993,true,\xfe) --user-key 1 --null`,
		"map put-all t map --key (1,false,x) 1 null 2 {\"b\":1.0,\"a\":\"<\"} 3 [\n1]",
		"state declare k sum --kind reducing --function sum --value-type int64",
		"reducing add k sum 9223372036854775807 5 --key over", "reducing add k sum 9007199254740993 --key a",
		"state declare k concat --kind reducing --function concat", "reducing add k concat  --key a",
		"broadcast put k.rules --key limit 5 --value-type int64", "broadcast put k.empty --key a b", "broadcast clear k.empty",
		"opstate declare k.split --parallelism 2", "opstate add k.split --subtask 1 a a",
		"opstate declare k.union --parallelism 1 --distribution union", "opstate add k.union --subtask 0 a a b",
		"opstate declare k.union --parallelism 3 --distribution union", "opstate add k.union --subtask 0 own a", "opstate add k.union --subtask 1 own")
	later := []string{"reducing add k sum --key over -- -6", "opstate declare k.union --parallelism 2 --distribution union"}
	for _, f := range strings.Fields("count max mean variance distinct quantiles(0.5) topk(2)") {
		from.do("state declare k "+f+" --kind aggregating --value-type int64 --function "+f, "aggregating add k "+f+" 1 2 2 --key a")
		later = append(later, "aggregating add k "+f+" 2 9 --key a")
	}
	type total struct{ Cents int64 }
	own, err := keel.DeclareReducingFunc(t.Context(), c.Client().Keyspace("k", keel.String.Type()), "own", keel.Struct[total](), func(a, _ total) total { return a })
	from.check(err)
	_, err = own.Add(t.Context(), "a", total{7})
	from.check(err)

	file := from.do("export")
	from.golden("export.jsonl", file)
	to.expect(file, "import - --dry-run", exitDone, "")
	to.expect("", "export k", exitNotFound, "")
	to.expect("", "import -", exitFailed, "empty")
	to.expect(`{"keelstate":"export","version":4}`, "import -", exitFailed, "versions 1 to 3 only")
	to.expect(strings.TrimSuffix(file, `{"end":true}`+"\n"), "import -", exitUnknown, "incomplete")
	to.expect(file, "import - -o jsonl", exitDone, `"imported":0`)
	to.do("state watermark k 2020-01-01T00:00:00Z") // the imported records are newer
	to.same(to.do("export"), file)
	from.do(later...)
	to.do(later...)
	to.same(to.do("export"), from.do("export"))
	to.expect(file, "import -", exitRefused, "already has other elements")
	to.do("broadcast put k.rules --key limit 6")
	to.expect(file, "import -", exitRefused, "already has another value")

	to.expect(from.do("export k count"), "import - --id again --append", exitDone, "")
	to.same(to.do("aggregating get k count --key a -o raw"), "10")
}

func TestCSVExportIsSafeAndReversible(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	s.do("state declare k m --kind map", "map put k m --key= --user-key= --namespace= --null",
		"map put-all k m --key =1+1 -- a @x b 'y c \tz d x\r\ny e  f a;\"b\" g -5 h 007")
	file := s.expect("", "export k m --format csv", exitDone, "--text unescape")
	s.golden("map.csv", file)
	s.expect(file, "import - c m --kind map", exitFailed, "--text unescape")
	s.expect(file, "import - c m --text unescape", exitDone, "")
	s.same(s.do("export c m"), strings.Replace(s.do("export k m"), `"k"`, `"c"`, 1))
	s.expect("", "export k m --format csv --verbatim", exitDone, "\n=1+1,,a,@x,false\n")
}

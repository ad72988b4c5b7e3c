package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestImportOwnFiles(t *testing.T) {
	t.Parallel()
	s := newShell(t, 2)
	s.expect("key,value\n", "import - k s --kind value", exitDone, "no records")
	s.expect("key,value\na,1\nTotal,1\n", "import - k s", exitDone, "line 3 looks like")
	for i, tc := range []struct{ in, flags, want string }{
		{"\ufeffOrders\r\nWho;Cents\r\n007;1 200\r\n\r\n007;5\r\n", "reducing --function sum --value-type int64 --key-column who --value-column cents", `{"key":"007","value":1205}`},
		{"a,b,c,d\nx,1,2,w\n", "value --key-type tuple(string,int32) --key-column a,b --value-type json --value-column b,c --namespace-column d", `{"key":["x",1],"namespace":"w","value":{"b":"1","c":"2"}}`},
		{"key,value\r\n a,\"x\r\ny\nz\"\r\n", "value --text keep", `{"key":" a","value":"x\u000d\ny\nz"}`},
		{"key;value\na;1,234\n", "value --value-type float64 --decimal-comma", `{"key":"a","value":1.234}`},
		{"namespace,value\n a ,b\n", "value --text trim --key-column namespace", `{"key":"a","value":"b"}`},
		{`{"id": 9007199254740993, "x": 1.10}`, "value --key-type int64 --key-column id --value-type json --value-column .", `{"key":"9007199254740993","value":{"id": 9007199254740993, "x": 1.10}}`},
		{`{"key":"\ud83d\ude00\ufffd","u":"x","value":null}`, "map --user-key-column u", "{\"key\":\"😀\ufffd\",\"userKey\":\"x\",\"null\":true}"},
	} {
		s.expect(tc.in, fmt.Sprintf("import - k%d s --kind %s", i, tc.flags), exitDone, "")
		s.expect("", fmt.Sprintf("export k%d", i), exitDone, "}}\n"+tc.want+"\n{\"end\"")
	}
}

func TestImportNamesTheBadLine(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	for _, tc := range []struct{ typ, in, cause string }{
		{"string", "key,value\n a,b", "spaces around"},
		{"string", "key,value\na,\xe9", "not UTF-8"},
		{"string", "key,value\n,b", "key is empty"},
		{"string", "key,value\nkey,value", "repeats the header"},
		{"string", "key,value\n" + strings.Repeat("k", 40_000) + ",b", "limit is 32768"},
		{"int64", "key,value\na,1.23457E+11", "rounded"},
		{"int64", "key,value\na,1.200", "ambiguous"},
		{"float64", "key;value\na;1,500", "--decimal-comma"},
		{"float64 --decimal-comma", "key;value\na;1.25", "has a point"},
		{"float64", "key,value\na,9007199254740993", "would change"},
		{"string", "\n" + `{"key":"\ud800","value":"b"}`, "surrogate"},
		{"string", "\n" + `{"key":"a","key":"b","value":"b"}`, "twice"},
		{"string", "\n" + `{"key":"a","value":null}`, "can be null"},
		{"string", "\n" + `{"key":"a"}`, "missing"},
		{"string", "\n" + `{"key":"a",`, "invalid JSON"},
	} {
		line := "import - k s --dry-run --kind value --value-type " + tc.typ
		s.expect(tc.in, line, exitFailed, tc.cause)
		s.expect(tc.in, line+" -o json", exitFailed, `"field":"line 2"`)
	}
}

func TestImportContinuesAfterALineThatTheClusterRefused(t *testing.T) {
	t.Parallel()
	s, good := newShell(t, 2), ""
	for i := range 20 {
		good += fmt.Sprintf(`{"key":%d,"value":1}`+"\n", i)
	}
	const line = "import - k n --kind aggregating --function count"
	s.expect(good+`{"key":0,"accumulator":"bad"}`+"\n"+good, line, exitUnknown, "line 21: ")
	s.expect(good+good, line, exitDone, "")
	s.same(fmt.Sprint(strings.Count(s.do("export k n --format csv"), ",,2\n")), "20")
}

func TestImportRefusesRecordsBeforeImportedOnes(t *testing.T) {
	t.Parallel()
	s := newImportRig(t)
	const line = "import - k sum"
	s.expect("key,value\na,1\nb,bad\n", line, exitUnknown, "line 3")
	s.expect("key,value\nb,7\nc,2\na,1\n", line, exitRefused, "earlier records stay")
	s.expect("key,value\na,1\nb,7\n", line, exitDone, "")
	s.expect("key,value\na,1\nc,2\nb,7\n", line, exitRefused, "state drop k sum")
	s.expect("key,value\nb,7\na,1\n", line+" --dry-run", exitRefused, "has changed")
	s.expect("key,value\na,1\nb,7\nc,2\n", line+" -o jsonl", exitDone, `"imported":1,"skipped":2`)
}

func TestImportOfAnExportAddsOnlyWithAppend(t *testing.T) {
	t.Parallel()
	s := newImportRig(t)
	s.do("state declare k count --kind aggregating --function count")
	for _, state := range []string{"list", "sum", "count"} {
		s.expect("key,value\na,1\n", "import - k "+state+" --id rows", exitDone, "")
		file := s.do("export k " + state)
		s.expect(file, "import - --dry-run", exitRefused, "--append")
		s.expect(file, "import -", exitRefused, "--append")
		s.same(s.do("export k "+state), file)
		s.expect(file, "import - --append -o jsonl", exitDone, `"imported":1`)
		s.expect(file, "import -", exitDone, "imported before")
	}
}

func TestImportAndExportNameTheRemedy(t *testing.T) {
	t.Parallel()
	s, dir := newShell(t, 1), t.TempDir()
	const rows, line = "key,value\na,1.5\n", "import - k s --kind reducing --function sum"
	says := func(line, want string) {
		t.Helper()
		if code, _, stderr := s.run(strings.NewReader(rows), line); code == exitDone || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d, want a failure with %q: %s", line, code, want, stderr)
		}
	}
	says(line, "--value-type")
	says(line+" --value-type int64", "line 2")
	says(line+" --value-type float64", "state drop k s")
	says("export k --file "+dir+"/no/a.jsonl", "directory "+dir+"/no:")
	s.expect("", "export k --file "+dir+"/a.xlsx", exitDone, "holds JSON Lines")

	s.expect(numberedRows(50), line+" --value-type int64", exitDone, "")
	for name, target := range map[string]string{"a.csv": " k s", "a.jsonl": " copy"} {
		file := dir + "/" + name + ".gz"
		s.do("export k s --file " + file)
		s.expect("", "import -o jsonl "+file+target, exitDone, `"id":"`+name+`"`)
		for _, size := range []int64{120, 5} {
			s.check(os.Truncate(file, size))
			says("import "+file+target, "truncated")
		}
	}
}

// numberedRows gives row i the key i mod 50 and the value i.
func numberedRows(n int) string {
	rows := []byte("key,value\n")
	for i := range n {
		rows = fmt.Appendf(rows, "%d,%d\n", i%50, i)
	}
	return string(rows)
}

func (s shell) hasNumberedRows(state string, n int) {
	s.Helper()
	want := []string{"key,namespace,value"}
	for key := range 50 {
		sum := 0
		for i := key; i < n; i += 50 {
			if sum += i; state == "list" {
				want = append(want, fmt.Sprintf("%d,,%d", key, i))
			}
		}
		if state == "sum" {
			want = append(want, fmt.Sprintf("%d,,%d", key, sum))
		}
	}
	byKey := func(rows []string) string {
		keys := map[string][]string{}
		for _, row := range rows {
			key, value, _ := strings.Cut(row, ",")
			keys[key] = append(keys[key], value)
		}
		return fmt.Sprint(keys)
	}
	s.same(byKey(strings.Fields(s.do("export k "+state+" --format csv"))), byKey(want))
}

// importRig runs imports as processes that wait for more input.
type importRig struct {
	shell
	cluster *cluster.Cluster
}

func newImportRig(t *testing.T) importRig {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	s := importRig{shell{t, c.Endpoints()[0]}, c}
	s.do("state declare k list --kind list --value-type int64", "state declare k sum --kind reducing --function sum --value-type int64")
	return s
}

// begin returns when the first chunk is stored. finish sends the others.
func (s importRig) begin(state string, rows int) (cmd *exec.Cmd, finish func() error) {
	cmd = exec.CommandContext(s.Context(), "keelctl", s.args("import - k "+state)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	s.check(err)
	s.check(cmd.Start())
	n, err := io.WriteString(in, numberedRows(9000))
	s.check(err)
	s.cluster.Nodes().Eventually("the import writes", func() error {
		if strings.Count(s.do("keys k "+state+" -o jsonl"), "\n") < 50 {
			return io.ErrNoProgress
		}
		return nil
	})
	return cmd, func() error {
		_, _ = io.WriteString(in, numberedRows(rows)[n:]) // Wait reports an early exit
		_ = in.Close()
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%w: %s", err, stderr.String())
		}
		return nil
	}
}

func TestImportResumesAfterKillAndRescale(t *testing.T) {
	t.Parallel()
	s, rows := newImportRig(t), numberedRows(18_000)
	for _, tc := range [][2]string{{"list", "shard merge 1 2"}, {"sum", "shard split 1"}} {
		state, line := tc[0], "import - k "+tc[0]
		cmd, finish := s.begin(state, 9000)
		s.check(cmd.Process.Kill())
		if finish() == nil {
			t.Fatal("the import survived")
		}
		s.do(tc[1])
		s.expect(strings.ReplaceAll(rows, ",1", ",2"), line, exitRefused, "has changed")
		s.expect(numberedRows(100), line, exitRefused, "missing")
		s.expect(rows, line, exitDone, "")
		s.expect(rows, line, exitDone, "imported before")
		s.expect(strings.Replace(rows, ",17000\n", ",17001\n", 1), line, exitRefused, "has changed")
		s.hasNumberedRows(state, 18_000)
	}
	s.do("state drop k list --yes")
	s.expect(numberedRows(100), "import - k list --kind list", exitDone, "")
	s.hasNumberedRows("list", 100)
}

func TestImportContinuesThroughASplitAndAnotherRun(t *testing.T) {
	t.Parallel()
	s := newImportRig(t)
	_, finish := s.begin("list", 18_000)
	s.do("shard split 1 --at 5")
	s.expect(numberedRows(10_000), "import - k list", exitDone, "")
	s.check(finish())
	s.hasNumberedRows("list", 18_000)
}

// A rollback ends the session, and takes the markers back with the data.
func TestImportResumesAfterItsSessionEnded(t *testing.T) {
	t.Parallel()
	s := newImportRig(t)
	s.expect(numberedRows(0), "import - k sum", exitDone, "")
	s.do("checkpoint create")
	_, finish := s.begin("sum", 10_000)
	s.do("checkpoint rollback 1 --yes")
	if err := finish(); err == nil {
		t.Fatal("the import did not notice the rollback")
	}
	s.expect(numberedRows(10_000), "import - k sum", exitDone, "")
	s.hasNumberedRows("sum", 10_000)
}

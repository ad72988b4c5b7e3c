package main

import (
	"fmt"
	"io"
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
		{"float64", "key;value\na;1,5", "--decimal-comma"},
		{"float64 --decimal-comma", "key;value\na;1.234", "has a point"},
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

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportSetsBadRowsAside(t *testing.T) {
	t.Parallel()
	s, bad := newImportRig(t), filepath.Join(t.TempDir(), "bad.csv")
	const rows, skipped = "key;value\na;1\na;\"t\nwo\"\nb\na;4\n", "key;value\na;\"t\nwo\"\nb\n"
	kept := func(want string) {
		t.Helper()
		got, err := os.ReadFile(bad)
		s.check(err)
		s.same(string(got), want)
	}
	line := "import - k sum -o jsonl --bad-rows " + bad
	s.expect(rows, "import - k sum", exitUnknown, "line 3")
	s.expect(rows, line, exitDone, `"imported":1,"skipped":1,"rejected":2`)
	s.expect(rows, line, exitDone, `"imported":0,"skipped":2,"rejected":2`)
	kept(skipped)
	s.expect("key;value\nc;x\n", line+" --id other", exitFailed, "holds other rows")
	s.expect("", "import "+bad+" k sum --bad-rows "+bad, exitUsage, "other than the input")
	kept(skipped)
	s.check(os.WriteFile(bad, []byte("key;value\na;2\n"), 0o600))
	s.do("import " + bad + " k sum")
	s.same(s.do("reducing get k sum --key a -o raw"), "7")

	for in, cause := range map[string]string{
		"key,value\na,x\n":                   "none of the 1 rows",
		"key\tvalue\na\t\"1\nb\t2\"\nc\t3\n": "ambiguous",
		s.do("export k sum"):                 "without NAME",
	} {
		s.check(os.Remove(bad))
		s.expect(in, line+" --id other", exitFailed, cause)
	}
	s.check(os.Remove(bad))
	s.expect("{\"key\":\"j\"\n"+`{"key":"j","value":1}`, "import - k list --bad-rows "+bad, exitDone, "not imported: line 1")
	kept("{\"key\":\"j\"\n")
}

func TestBadRowsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	s, bad := newShell(t, 1), filepath.Join(t.TempDir(), "bad.csv")
	const flags = " k s --kind value --value-type int64 --encoding windows-1252"
	s.expect("key;value\na;1\nb;1.200\n", "import -"+flags+" --dry-run --bad-rows "+bad, exitFailed, "ambiguous")
	s.expect("key,value\na,\"x\nb,7\ny\",extra\n", "import -"+flags+" --dry-run --bad-rows "+bad, exitFailed, "a quoted cell ends on line 4")
	s.expect("key;value\na;1\ncaf\xe9;x\n", "import -"+flags+" --bad-rows "+bad, exitDone, "")
	rows, err := os.ReadFile(bad)
	s.check(err)
	s.expect(strings.Replace(string(rows), "x", "2", 1), "import -"+flags+" --id corrected", exitDone, "")
	s.same(s.do("value get k s --key café -o raw"), "2")
}

func TestImportNotesANamespaceThatNobodyNamed(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	for _, in := range []string{"key,namespace,value\na,prod,x\n", `{"key":"a","namespace":"prod","value":"x"}`} {
		s.expect(in, "import - k s --kind value --dry-run", exitDone, "--no-namespace")
		if _, _, notes := s.run(strings.NewReader(in), "import - k s --kind value --dry-run --namespace-column namespace"); notes != "" {
			t.Errorf("a named column got %q", notes)
		}
	}
	s.expect("a;prod;caf\xe9\n", "import - k s --kind value --no-namespace --columns key,namespace,value --encoding windows-1252", exitDone, "")
	s.same(s.do("value get k s --key a -o raw"), "café")
	for _, flags := range []string{"--encoding ansi", "--separator ab", "--quotes single", "--decimal-point --decimal-comma"} {
		s.expect("", "import - k s "+flags, exitUsage, strings.Fields(flags)[0])
	}
}

package main

import (
	"io"
	"strings"
	"testing"
)

// hooked calls a function before its first write.
type hooked struct {
	strings.Builder
	first func()
}

func (h *hooked) Write(p []byte) (int, error) {
	if first := h.first; first != nil {
		h.first = nil
		first()
	}
	return h.Builder.Write(p)
}

func TestExportAcrossARollbackFails(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	large := strings.Repeat("x", 100_000) // so that the output is flushed at this record
	s.do("state declare value a --kind value", "value set value a "+large+" --key k", "state declare value b --kind value", "value set value b old --key k",
		"state declare empty a --kind value", "value set empty a "+large+" --key k", "state declare empty b --kind value",
		"state declare rules a --kind value", "value set rules a "+large+" --key k", "broadcast put rules.b --key k old")
	sums := "key,value\n" + large[:30_000] + "1,1\n" + large[:30_000] + "2,1\n" + large[:30_000] + "3,1\n"
	for i := range 900 {
		sums += strings.Repeat("k", i+1) + ",1\n"
	}
	s.expect(sums, "import - sums a --kind reducing --function sum --value-type int64", exitDone, "")
	s.do("checkpoint create")
	for _, what := range []string{"value", "empty", "rules", "sums a --format csv"} {
		var stderr strings.Builder
		out := &hooked{first: func() { s.do("checkpoint rollback 1 --yes") }}
		code := run(t.Context(), s.args("export "+what), environment{stdin: strings.NewReader(""), stdout: out, stderr: &stderr})
		if code != exitFailed || !strings.Contains(stderr.String(), "export again") || strings.Contains(out.String(), `"end"`) {
			t.Errorf("export %s: exit %d: %s", what, code, stderr.String())
		}
	}
}

// No write follows the rollback, so the import's session does not report it.
func TestImportThatARollbackHasUndoneFails(t *testing.T) {
	t.Parallel()
	s := newImportRig(t)
	const end = `{"end":true}` + "\n"
	file := `{"keelstate":"export","version":1}` + "\n" + `{"broadcast":{"name":"k.rules","keyType":"string","valueType":"string"}}` + "\n" +
		`{"key":"a","value":"imported"}` + "\n" + end
	s.do("checkpoint create")
	in, feed := io.Pipe()
	defer func() { _ = feed.Close() }()
	codes, stderr := make(chan int, 1), ""
	go func() {
		code, _, said := s.run(io.MultiReader(strings.NewReader(file), in), "import -")
		stderr = said
		codes <- code
	}()
	s.cluster.Nodes().Eventually("the import writes", func() error {
		if _, out, _ := s.run(strings.NewReader(""), "export k rules"); !strings.Contains(out, "imported") {
			return io.ErrNoProgress
		}
		return nil
	})
	s.do("checkpoint rollback 1 --yes")
	s.check(feed.Close())
	if code := <-codes; code != exitUnknown || !strings.Contains(stderr, "during the import") {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	s.expect(file, "import - -o jsonl", exitDone, `"imported":1`)
}

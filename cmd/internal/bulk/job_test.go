package bulk

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/keygroup"
)

func FuzzPositions(f *testing.F) {
	file, err := os.ReadFile("testdata/golden/v2/export.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for line := range strings.Lines(string(file)) {
		f.Add(line)
	}
	f.Add(`{"hi":128,"position":{"base64":"/wA="},"lo":127}`)
	f.Add(`{"lo":1,"lo":2,"position":"x"}`)
	all := keygroup.FullRange(128)
	read := func(line string) (positionRun, error) {
		r := jsonReader{}
		r.line.Text = line
		if err := r.fields.parse(line); err != nil {
			return positionRun{}, err
		}
		return r.positionRun(all)
	}
	f.Fuzz(func(t *testing.T, line string) {
		run, err := read(line)
		if err != nil {
			return
		}
		again, err := read(string(run.appendLine(nil)))
		if err != nil || run.Empty() || !all.ContainsRange(run.KeyGroups) || again.KeyGroups != run.KeyGroups || !bytes.Equal(again.position, run.position) {
			t.Fatalf("%q is read as %v, and then as %v, %v", line, run, again, err)
		}
	})
}

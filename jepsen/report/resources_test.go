package report

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

func TestGoldenOfARunThatCanBeContinued(t *testing.T) {
	const path = "testdata/golden/v1/run-continued.json"
	run := sampleRun()
	run.Subnet, run.Damage = "10.200.7", map[string][]string{"n2": {"bit-flip"}}
	run.Handovers = map[string]json.RawMessage{"resident": []byte(`{"events":2500}`)}
	run.Episodes[0].Resources = map[string]float64{"goroutines": 412, "disk_bytes": 25e6}
	want, err := run.Encode()
	if must(t, err); *rewrite {
		must(t, os.WriteFile(path, want, 0o644))
	}
	golden, err := os.ReadFile(path)
	must(t, err)
	read, err := Decode(golden)
	must(t, err)
	again, err := read.Encode()
	if must(t, err); !bytes.Equal(golden, want) || !bytes.Equal(again, want) {
		t.Errorf("%s is read as\n%s\nand should be\n%s", path, again, want)
	}
}

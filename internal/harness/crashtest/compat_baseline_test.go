//go:build compat

package crashtest

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/keelstate/keelstate/internal/harness/compat"
)

// baseline is the release that build/baseline.sh builds.
const baseline release = "baseline-"

func init() {
	for name, file := range map[string]string{"node": "keelstate-node", "keelctl": "keelctl", "flights": "flights", "jepsen": "keelstate-jepsen"} {
		programs[string(baseline)+name] = sync.OnceValue(func() error {
			path, err := filepath.Abs("../../../.deps/baseline/bin/" + file)
			if err != nil {
				return err
			}
			if _, err := os.Stat(path); err != nil {
				return fmt.Errorf("%w; run build/baseline.sh", err)
			}
			return os.Symlink(path, filepath.Join(binaries, string(baseline)+name))
		})
	}
}

func TestCompatOldKeelctlWithNewNode(t *testing.T) { checkOutput(t, current, baseline) }

func TestCompatNewKeelctlWithOldNode(t *testing.T) { checkOutput(t, baseline, current) }

// With -compat.record this rewrites the recorded files. Without, it checks that the
// baseline itself satisfies them.
func TestRecordBaseline(t *testing.T) {
	checkFlags(t, baseline)
	checkOutput(t, baseline, baseline)
	if *compat.Recording {
		for _, engine := range fixtureEngines {
			recordFixture(t, engine)
		}
	}
}

// fixtureFunctions cover every native merge operator and every sketch.
var fixtureFunctions = map[string][]string{
	"reducing":    {"sum", "min", "max", "first", "bit-and", "bit-or"},
	"aggregating": {"mean", "variance", "distinct", "quantiles(0.5)", "topk(2)"},
}

// writeRound changes every kind of state, differently in each round.
func (o operator) writeRound(round int) {
	for _, kind := range []string{"value", "list", "map"} {
		o.do(fmt.Sprintf("state declare k %s --kind %[1]s", kind))
	}
	writes := []string{"value set k value é%d", "list add-all k list x %d", "map put-all k map u%d x shared y"}
	for kind, functions := range fixtureFunctions {
		for _, function := range functions {
			name, _, _ := strings.Cut(function, "(")
			o.do(fmt.Sprintf("state declare k %s --kind %s --function %s --value-type int64", name, kind, function))
			writes = append(writes, kind+" add k "+name+" %d")
		}
	}
	for i, key := range []string{"a", "b", "c", "a --namespace w", fmt.Sprint("round", round)} {
		for _, write := range writes {
			o.do(fmt.Sprintf(write, 100+7*round+i) + " --key " + key)
		}
	}
	o.do("map put k map --null --key a --user-key null")
	for _, kind := range []string{"value", "list", "map"} {
		o.do(fmt.Sprintf("%s clear k %[1]s --key round%d", kind, round-1))
	}
}

func (o operator) recordCheckpoint(command string, wantLog bool) fixtureCheckpoint {
	var made struct {
		Number int
		URI    string
		Shards []struct{ Segments int }
	}
	o.decode(command, &made)
	if hasLog := made.Shards[0].Segments > 0; hasLog != wantLog {
		o.t.Fatalf("%s: has changelog segments: %t, want %t", command, hasLog, wantLog)
	}
	_, key, _ := strings.Cut(made.URI, "/objects/")
	return fixtureCheckpoint{Number: made.Number, Key: key, Content: o.content()}
}

func recordFixture(t *testing.T, engine string) {
	o := singleNode(t, baseline, baseline, engine)
	o.start(0)
	o.do("cluster init --shards 2 --nodes n1=" + o.n[0].Raft)
	f := fixture{Checkpoints: map[string]fixtureCheckpoint{}}
	o.writeRound(1)
	f.Checkpoints["savepoint"] = o.recordCheckpoint("savepoint create", false)
	o.do("checkpoint create")
	o.writeRound(2)
	f.Checkpoints["incremental"] = o.recordCheckpoint("checkpoint create", false)
	o.do("shard snapshot 1")

	o.kill(0)
	o.args = append(o.args, "--checkpoint-mode=changelog")
	o.start(0)
	o.healthy()
	o.do("checkpoint create")
	o.writeRound(3)
	f.Checkpoints["changelog"] = o.recordCheckpoint("checkpoint create", true)
	o.writeRound(4) // only in the Raft log
	f.Content = o.content()
	o.kill(0)

	text, err := json.MarshalIndent(f, "", " ")
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(o.root(), "expected.json"), text, 0o644))
	noError(t, filepath.WalkDir(o.root(), func(path string, d fs.DirEntry, err error) error {
		if err == nil && (path == o.n[0].Log || strings.HasPrefix(d.Name(), "LOG")) {
			return os.Remove(path) // diagnostics, not data
		}
		return err
	}))
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	noError(t, w.AddFS(os.DirFS(o.root())))
	noError(t, w.Close())
	noError(t, os.WriteFile(compat.Path(engine+".zip"), archive.Bytes(), 0o644))
}

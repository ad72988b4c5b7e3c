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
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/compat"
)

// fixtureFunctions cover every native merge operator and every sketch.
var fixtureFunctions = map[string][]string{
	"reducing":    {"sum", "min", "max", "first", "bit-and", "bit-or"},
	"aggregating": {"mean", "variance", "distinct", "quantiles(0.5)", "topk(2)"},
}

// writeRound changes every kind of state that b has, differently in each round.
func (o operator) writeRound(b compat.Baseline, round int) {
	o.writeKeyed(round)
	if b.ClusterVersion >= 2 {
		o.writeExpiring(round)
		o.writeWithSchema(round)
		o.writeNonKeyed(round)
	}
	if b.ClusterVersion >= 4 {
		o.writeJob(round)
	}
	if b.ClusterVersion >= 3 {
		o.writeJoin(round)
		if round != 3 { // that one ends in a changelog checkpoint, which needs unchanged ranges
			o.reshape(round)
		}
	}
}

// reshape leaves a split's parent, a merged shard and a split's child, and writes to them.
func (o operator) reshape(round int) {
	o.do(fmt.Sprintf("shard split 1 --at %d --yes", 64-10*round))
	var list struct{ Items []struct{ ID int } }
	o.decode("shard list", &list)
	o.do(fmt.Sprintf("shard merge %d %d --yes", list.Items[1].ID, list.Items[2].ID))
	o.do(fmt.Sprintf("shard split %d --yes", list.Items[1].ID))
	for _, key := range []string{"a", "b", "c"} {
		o.do("list add k list reshaped --key " + key)
	}
}

func (o operator) writeKeyed(round int) {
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

// writeExpiring writes what outlives any test, and what expires in event time: the
// key "early" at 11 s, and the key "late" at 110 s.
func (o operator) writeExpiring(round int) {
	o.do("state declare k century --kind map --ttl 36500d --ttl-update read-write")
	o.do(fmt.Sprintf("map put k century x --key a --user-key u%d", round))
	for kind, write := range map[string]string{"value": "set", "list": "add"} {
		o.do(fmt.Sprintf("state declare k event-%s --kind %[1]s --ttl 10s --ttl-time event", kind))
		for key, at := range map[string]int{"early": 1000, "late": 100_000} {
			o.do(fmt.Sprintf("%s %s k event-%[1]s %[3]d --key %s --event-time %d", kind, write, round, key, at))
		}
	}
	o.do(fmt.Sprintf("state watermark k %d", 1000+round))
}

// writeWithSchema adds a field to a schema in each round.
func (o operator) writeWithSchema(round int) {
	var fields []string
	for i := range round {
		fields = append(fields, fmt.Sprintf(`{"name":"F%d","type":"int64"}`, i))
	}
	file := filepath.Join(o.t.TempDir(), "schema.json")
	noError(o.t, os.WriteFile(file, fmt.Appendf(nil, `{"format":1,"codec":"struct","messages":[[%s]]}`, strings.Join(fields, ",")), 0o644))
	o.do("state declare k record --kind value --value-type json --schema " + file)
	o.do(fmt.Sprintf(`value set k record {"F%d":7} --key round%[1]d`, round-1))
}

func (o operator) writeNonKeyed(round int) {
	o.do(fmt.Sprintf("broadcast put-all rules r%d é shared %[1]d", round))
	o.do("broadcast put rules --null --key null")
	o.do(fmt.Sprintf("broadcast remove rules --key r%d", round-2))
	for _, distribution := range []string{"split", "union"} {
		o.do(fmt.Sprintf("opstate declare %s --distribution %[1]s --parallelism %d", distribution, 1+round))
		o.do(fmt.Sprintf("opstate add %s --subtask %d x%[2]d y%[2]d", distribution, round))
	}
}

// writeJoin stores a left record for each round, and matches the one before.
func (o operator) writeJoin(round int) {
	o.join(func(j *keel.Join[string, int64]) []keel.JoinRecord {
		return []keel.JoinRecord{j.Left(fmt.Sprint("order", round), "book"), j.Left("open", fmt.Sprint("item", round)),
			j.Right(fmt.Sprint("order", round-1), int64(round))}
	})
}

func (o operator) recordCheckpoint(b compat.Baseline, command string, wantLog bool) fixtureCheckpoint {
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
	return fixtureCheckpoint{Number: made.Number, Key: key, Content: o.content(b)}
}

func recordFixture(t *testing.T, b compat.Baseline, engine string) {
	o := singleNode(t, built(b), built(b), engine)
	o.start(0)
	o.do("cluster init --shards 2 --nodes n1=" + o.n[0].Raft)
	f := fixture{Checkpoints: map[string]fixtureCheckpoint{}}
	o.writeRound(b, 1)
	f.Checkpoints["savepoint"] = o.recordCheckpoint(b, "savepoint create", false)
	o.do("checkpoint create")
	o.writeRound(b, 2)
	f.Checkpoints["incremental"] = o.recordCheckpoint(b, "checkpoint create", false)
	if b.ClusterVersion >= 4 {
		var err error
		_, f.Cursor, err = o.changes(keel.WatchOptions{Start: keel.FromOldest})
		noError(t, err)
	}
	o.do("shard snapshot 1")

	o.kill(0)
	o.args = append(o.args, "--checkpoint-mode=changelog")
	o.start(0)
	o.healthy()
	o.do("checkpoint create")
	o.writeRound(b, 3)
	f.Checkpoints["changelog"] = o.recordCheckpoint(b, "checkpoint create", true)
	o.writeRound(b, 4) // only in the Raft log
	f.Content = o.content(b)
	o.kill(0)

	text, err := json.MarshalIndent(f, "", " ")
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(o.root(), "expected.json"), text, 0o644))
	o.pack(b.Path(engine + ".zip"))
}

// pack archives the stopped node's directory and all that lies beside it.
func (o operator) pack(file string) {
	t := o.t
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
	noError(t, os.WriteFile(file, archive.Bytes(), 0o644))
}

package crashtest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/compat"
)

// treeHash covers the names, modification times and contents below a directory.
func treeHash(t *testing.T, dir string) string {
	t.Helper()
	h := xxh3.New() // the Raft logs are large
	noError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if fmt.Fprintln(h, path, info.ModTime(), info.Size()); e.IsDir() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		_, err = io.Copy(h, f)
		return errors.Join(err, f.Close())
	}))
	return fmt.Sprintf("%x", h.Sum(nil))
}

// offline runs keelstate-node export, which must leave its work directory empty.
func (o operator) offline(args string, code int, says string) string {
	o.t.Helper()
	work := o.t.TempDir()
	r := current.run(o.t, o.program, append([]string{"export", "--work-dir", work}, strings.Fields(args)...)...)
	if left, _ := os.ReadDir(work); r.code != code || !strings.Contains(r.stderr, says) || len(left) > 0 {
		o.t.Fatalf("export %s: exit %d, want %d and %q; it left %v\n%s", args, r.code, code, says, left, r.stderr)
	}
	return r.stdout
}

// exports checks what the sources of a stopped cluster give, and that they stay as they are.
func (o operator) exports(want map[string]string) {
	o.t.Helper()
	before := treeHash(o.t, o.root())
	for args, file := range want {
		if got := o.offline("--from "+args, 0, "exported"); got != file {
			o.t.Fatalf("export --from %s:\n%.6000s\nkeelctl export:\n%.6000s", args, got, file)
		}
	}
	if treeHash(o.t, o.root()) != before {
		o.t.Fatal("an export changed its source")
	}
}

func (o operator) importText(text, args string) exited {
	file := filepath.Join(o.t.TempDir(), "data")
	noError(o.t, os.WriteFile(file, []byte(text), 0o600))
	return o.try(fmt.Sprintf("import %s --id %x %s", file, sha256.Sum256([]byte(text)), args))
}

// addRows adds to a sum, a list and a mean under keys of all key groups.
func (o operator) addRows(n int) {
	o.t.Helper()
	rows := "key,value\n"
	for i := range n {
		rows += fmt.Sprintf("k%d,%d\n", i%400, i)
	}
	for _, state := range []string{"sum --kind reducing --function sum", "list --kind list", "mean --kind aggregating --function mean"} {
		if r := o.importText(rows, "rows "+state+" --value-type int64"); r.code != 0 {
			o.t.Fatal(r.stderr)
		}
	}
}

func (o operator) addEveryKind() {
	o.t.Helper()
	golden, err := os.ReadFile("../../cmd/internal/bulk/testdata/golden/v1/export.jsonl")
	noError(o.t, err)
	if r := o.importText(string(golden), ""); r.code != 0 {
		o.t.Fatal(r.stderr)
	}
	ctx := o.t.Context()
	join, err := keel.DeclareJoin(ctx, o.client().Keyspace("shop", keel.String.Type()), "paid", keel.LeftJoin, keel.String, keel.Int64)
	noError(o.t, err)
	joiner := join.Joiner(keel.JoinOptions{}, func(keel.JoinRow[string, int64]) error { return nil })
	noError(o.t, joiner.Add(ctx, join.Left("order", "book")))
	noError(o.t, joiner.Add(ctx, join.Right("order", 1299)))
	noError(o.t, joiner.Flush(ctx))
	for _, command := range []string{"state declare shop gone --kind value", "value set shop gone x --key a", "state drop shop gone --yes",
		"state declare shop past --kind value --ttl 1h --ttl-time event", "value set shop past x --key old --event-time 2020-01-01T00:00:00Z",
		"value set shop past x --key new --event-time 2020-01-01T02:00:00Z", "state watermark shop 2020-01-01T02:00:00Z"} {
		o.do(command)
	}
}

func (o operator) backUp(command string) string {
	o.t.Helper()
	var made struct{ URI string }
	o.decode(command, &made)
	return made.URI
}

func (o operator) startAlone(shards int) {
	o.t.Helper()
	o.start(0)
	o.do(fmt.Sprintf("cluster init --shards %d --nodes n1=%s", shards, o.n[0].Raft))
}

func TestKillThenExportEqualsTheClustersExport(t *testing.T) {
	t.Parallel()
	for engine, mode := range map[string]string{"rocks": "changelog", "mem": "incremental"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			o, want := singleNode(t, current, current, engine), map[string]string{}
			o.args = append(o.args, "--checkpoint-mode", mode)
			o.startAlone(2)
			o.addEveryKind()
			o.addRows(2500)
			first := o.backUp("checkpoint create")
			want[first] = o.do("export")
			o.do("shard split 1")
			o.addRows(500)
			o.do("shard merge 3 2")
			want[strings.TrimPrefix(o.backUp("savepoint create"), "file://")] = o.do("export")
			o.do("checkpoint create")
			o.addRows(501)
			last := o.backUp("checkpoint create")
			cluster, _, _ := strings.Cut(last, "/checkpoints/")
			want[last+" k"], want[cluster+"/latest"] = o.do("export k"), o.do("export")
			o.addRows(502) // only the Raft log has these
			o.do("broadcast put k.rules --key late 6 --value-type int64")
			want[o.n[0].Dir] = o.do("export")
			o.offline("--from "+o.n[0].Dir, 1, "a node is running")
			o.kill(0)
			o.exports(want)
			o.offline("--from "+o.n[0].Dir+" none", 1, "no state none/*")

			o.start(0)
			o.healthy()
			others := o.do("export k")
			for _, state := range []string{"sum", "list", "mean"} {
				o.do("state drop rows " + state + " --yes")
			}
			file := filepath.Join(t.TempDir(), "rows.jsonl.gz")
			o.offline("--from "+first+" rows --file "+file, 0, "read checkpoint 1 ")
			o.offline("--from "+first+" rows --file "+file, 1, "--overwrite")
			o.do("import " + file)
			if o.do("export rows") != o.offline("--from "+first+" rows", 0, "") || o.do("export k") != others {
				t.Error("the import did not restore exactly one keyspace")
			}
		})
	}
}

func TestKillInASplitOrMergeThenExport(t *testing.T) {
	t.Parallel()
	for _, engine := range fixtureEngines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			o := singleNode(t, current, current, engine)
			noError(t, programs["node-failpoints"]())
			o.program, o.args = "node-failpoints", append(o.args, "--fault-injection")
			o.startAlone(1)
			for i, step := range [][2]string{{"raftfsm.split.before-clip", "shard split 1"}, {"cluster.merge.before-current", "shard merge 1 2"},
				{"cluster.split.before-snapshot", "shard split 1"}, {"raftfsm.absorb.before-adopt", "shard merge 1 3"}} {
				o.addRows(400 + i)
				want := o.do("export")
				_, err := o.n[0].Failpoints(t.Context(), http.MethodPost, step[0]+"=crash")
				noError(t, err)
				o.try(step[1] + " --no-wait") // the crash may come before the answer
				eventually(t, "the node crashes at "+step[0], func() error { return holdsIf(o.ended(0), "it runs") })
				o.exports(map[string]string{o.n[0].Dir: want})
				o.start(0)
				eventually(t, "the operation ends", func() error {
					var list struct{ Items []struct{ Phase string } }
					o.decode("operation list", &list)
					running := slices.ContainsFunc(list.Items, func(op struct{ Phase string }) bool { return op.Phase != "done" })
					return holdsIf(len(list.Items) == i+2 && !running, fmt.Sprint(list))
				})
			}
		})
	}
}

func holdsIf(ok bool, otherwise string) error {
	if !ok {
		return errors.New(otherwise)
	}
	return nil
}

func TestKillThenExportNamesTheKeyGroupsThatADirectoryLacks(t *testing.T) {
	t.Parallel()
	o := operator{placeNodes(t, "node", "mem"), current}
	for i := range o.n {
		o.start(i)
	}
	o.do("cluster init --shards 3 --replication 2 --nodes " + o.fleet.Members())
	o.addRows(400)
	o.do("broadcast put rules.b --key a b")
	want, rules := o.do("export"), o.do("export rules")
	for i := range o.n {
		o.kill(i)
	}
	n1, n2, n3 := o.n[0].Dir, o.n[1].Dir, o.n[2].Dir
	o.exports(map[string]string{n1 + " --from " + n2: want, n3 + " --from " + n2 + " rules": rules})
	if out := o.offline("--from "+n1, 1, "are missing: shard"); out != "" {
		t.Errorf("a refused export wrote %.200s", out)
	}
	part := o.offline("--partial --from "+n1, 3, "the export is partial")
	if n := strings.Count(part, "\n"); n < 400 || n >= strings.Count(want, "\n") {
		t.Errorf("the partial export has %d lines", n)
	}
	for i := range o.n {
		o.start(i)
	}
	o.healthy()
	if r := o.importText(o.offline("--partial --from "+copyOfStopped(o, 0)+" rows", 3, ""), "copy"); r.code != 0 || !strings.Contains(r.stderr, "the export is partial") {
		t.Errorf("importing it: exit %d: %s", r.code, r.stderr)
	}
}

// copyOfStopped stops a node for as long as it takes to copy its directory.
func copyOfStopped(o operator, i int) string {
	o.kill(i)
	dir := filepath.Join(o.t.TempDir(), "copy")
	noError(o.t, os.CopyFS(dir, os.DirFS(o.n[i].Dir)))
	o.start(i)
	o.healthy()
	return dir
}

func TestKillThenExportTakesTheNewestDirectory(t *testing.T) {
	t.Parallel()
	o := operator{newNodes(t, "mem"), current}
	o.found(1)
	o.do("state declare k brief --kind value --ttl 3s")
	o.addRows(400)
	o.kill(0)
	o.addRows(401)
	want := o.do("export rows")
	o.do("value set k brief x --key a")
	o.kill(1)
	o.kill(2)
	both := o.n[0].Dir + " --from " + o.n[1].Dir
	o.exports(map[string]string{both + " rows": want})
	o.offline("--from "+o.n[1].Dir, 0, "cannot know of writes that other nodes committed")
	eventually(t, "the value expires", func() error {
		return holdsIf(!strings.Contains(o.offline("--from "+both+" k", 0, ""), `"value":"x"`), "it is exported")
	})
	o.offline("--from "+both+" k", 0, "--keep-expired")
	o.offline("--keep-expired --from "+both+" k", 0, "exported 1 records")
}

// One file of each kind is damaged in turn. The export is then right, or it fails.
// The banned nodes have a majority of their own, and reach higher Raft terms than the survivor.
func TestKillThenExportPrefersTheRecoveredSide(t *testing.T) {
	t.Parallel()
	o := operator{newNodes(t, "mem"), current}
	o.found(1)
	o.addRows(10)
	o.kill(0)
	o.endpoints = o.endpoints[1:]
	for i := range 4 {
		o.kill(1)
		o.kill(2)
		o.start(1)
		o.start(2)
		o.addRows(20 + i)
	}
	o.kill(1)
	o.kill(2)
	o.start(0)
	o.endpoints = []string{o.n[0].GRPC}
	o.do("cluster recover --lost n2,n3 --yes")
	o.addRows(11)
	want := o.do("export rows")
	o.kill(0)
	o.exports(map[string]string{o.n[1].Dir + " --from " + o.n[0].Dir + " rows": want})
}

func TestCompatExportOfADamagedSourceIsRightOrFails(t *testing.T) {
	t.Parallel()
	eachFixture(t, func(t *testing.T, b compat.Baseline, engine string) {
		o, f := unpackFixture(t, b, engine)
		objects, want := filepath.Join(o.root(), "objects"), map[string]string{}
		sources := map[string]string{o.n[0].Dir: o.n[0].Dir}
		for kind, c := range f.Checkpoints {
			from := filepath.Join(objects, c.Key)
			want[from] = o.offline("--from "+from, 0, "")
			if kind == "savepoint" {
				sources[from] = filepath.Dir(from)
			}
		}
		want[o.n[0].Dir] = o.offline("--from "+o.n[0].Dir, 0, "")
		o.exports(want)
		for _, from := range slices.Sorted(maps.Keys(sources)) {
			if b.ClusterVersion == 3 { // it has every kind of file
				o.damageEachFile(from, sources[from], want[from])
			}
		}
		o.start(0)
		o.healthy()
		if o.do("export") != want[o.n[0].Dir] {
			t.Error("the directory's export differs from the node's")
		}
		earlier := f.Checkpoints["changelog"]
		o.do(fmt.Sprintf("checkpoint rollback %d --yes", earlier.Number))
		live := o.do("export")
		o.kill(0)
		// A rollback keeps the newest schema.
		from, withSchema := filepath.Join(objects, earlier.Key), regexp.MustCompile(`.*"name":"record".*`)
		o.exports(map[string]string{from: withSchema.ReplaceAllLiteralString(live, withSchema.FindString(want[from])), o.n[0].Dir: live})
	})
}

var numbers = regexp.MustCompile(`[0-9a-f]{8,}|\d+`)

func (o operator) damageEachFile(from, dir, want string) {
	refused, seen := 0, map[string]bool{}
	noError(o.t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		whole, err := os.ReadFile(path)
		kind := numbers.ReplaceAllString(strings.TrimPrefix(path, dir), "")
		if err != nil || len(whole) == 0 || seen[kind] {
			return err
		}
		seen[kind] = true
		flipped := slices.Clone(whole)
		flipped[min(len(whole)/2, 2000)] ^= 0x55 // a log ends in zeros
		for how, damage := range map[string]func() error{
			"removed": func() error { return os.Remove(path) },
			"changed": func() error { return os.WriteFile(path, flipped, 0o600) },
		} {
			noError(o.t, damage())
			r := current.run(o.t, o.program, "export", "--from", from)
			if r.code == 0 && r.stdout != want || r.code > 1 || r.code == 1 && (strings.Contains(r.stdout, `"end"`) || !strings.Contains(r.stderr, "; ")) {
				o.t.Errorf("%s %s: exit %d, %d of %d bytes: %s", path, how, r.code, len(r.stdout), len(want), r.stderr)
			}
			refused += r.code
			noError(o.t, os.WriteFile(path, whole, 0o600))
		}
		return nil
	}))
	if refused == 0 {
		o.t.Errorf("no damage to %s was noticed", dir)
	}
}

func TestCompatExportExplainsAMisplacedBackup(t *testing.T) {
	t.Parallel()
	compat.EachReleased(t, func(t *testing.T, b compat.Baseline) {
		o, f := unpackFixture(t, b, "mem")
		objects := filepath.Join(o.root(), "objects")
		cluster, checkpoint, _ := strings.Cut(f.Checkpoints["incremental"].Key, "/")
		for _, above := range []string{o.root(), objects, filepath.Join(objects, cluster)} {
			o.offline("--from "+above, 2, "name one, such as "+above)
		}
		noError(t, os.Rename(filepath.Join(objects, cluster), filepath.Join(objects, "renamed")))
		o.offline("--from "+filepath.Join(objects, "renamed", checkpoint), 2, "must be named "+cluster)
	})
}

package crashtest

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/compat"
)

var fixtureEngines = []string{"rocks", "mem"}

// fixture is expected.json of a fixture archive: what the baseline itself read from
// the data directory and at each checkpoint beside it.
type fixture struct {
	Content     []string
	Checkpoints map[string]fixtureCheckpoint
	// Cursor is that of a reader of the feed after round 2, from cluster version 4.
	Cursor string `json:",omitempty"`
}

type fixtureCheckpoint struct {
	Number  int
	Key     string // in the object store
	Content []string
}

// unpackFixture prepares a node of this tree on the files that a baseline wrote.
func unpackFixture(t *testing.T, b compat.Baseline, engine string) (operator, fixture) {
	t.Helper()
	o := singleNode(t, current, current, engine)
	o.unpack(b.Path(engine + ".zip"))
	text, err := os.ReadFile(filepath.Join(o.root(), "expected.json"))
	noError(t, err)
	var f fixture
	noError(t, json.Unmarshal(text, &f))
	return o, f
}

func (o operator) unpack(file string) {
	o.t.Helper()
	archive, err := zip.OpenReader(file)
	noError(o.t, err)
	noError(o.t, os.CopyFS(o.root(), archive))
	noError(o.t, archive.Close())
}

// content returns every declaration and every stored item, one line each.
func (o operator) content(b compat.Baseline) (lines []string) {
	type states struct {
		Items []struct{ Name, StateKind, KeyType, ValueType, Function string }
	}
	var list states
	o.decode("state list k", &list)
	for _, state := range list.Items {
		lines = append(lines, fmt.Sprint(state))
		var scan struct {
			Items []struct{ Key, Namespace, UserKey, Value, Null, Version json.RawMessage }
		}
		o.decode("scan k "+state.Name, &scan)
		position := map[string]int{} // keeps the order of a list's elements
		for _, item := range scan.Items {
			text, err := json.Marshal(item)
			noError(o.t, err)
			key := string(item.Key) + string(item.Namespace)
			lines = append(lines, fmt.Sprintf("%s %d %s", state.Name, position[key], text))
			position[key]++
		}
	}
	if b.ClusterVersion >= 2 {
		lines = append(lines, o.items("state list", "name", "ttlMs", "ttlTime", "ttlUpdate", "ttlVisibility", "ttlCleanup", "schema")...)
		lines = append(lines, o.items("broadcast list", "name", "keyType", "valueType", "entries")...)
		lines = append(lines, o.items("broadcast entries rules --linearizable", "key", "value", "null")...)
		var lists struct {
			Items []struct {
				Name, Distribution string
				Parallelism        int
			}
		}
		o.decode("opstate list", &lists)
		for _, list := range lists.Items {
			for i := range list.Parallelism {
				lines = append(lines, fmt.Sprint(list, o.items(fmt.Sprintf("opstate get %s --subtask %d", list.Name, i), "value")))
			}
		}
	}
	if b.ClusterVersion >= 4 {
		lines = append(lines, o.jobContent()...)
	}
	slices.Sort(lines)
	return lines
}

// items returns some keys of each item that a command lists.
func (o operator) items(command string, keys ...string) (lines []string) {
	var list struct{ Items []map[string]any }
	o.decode(command, &list)
	for _, item := range list.Items {
		line := command + ":"
		for _, key := range keys {
			line += fmt.Sprintf(" %s=%v", key, item[key])
		}
		lines = append(lines, line)
	}
	return lines
}

// join adds records to the fixture's left join and returns the rows.
func (o operator) join(records func(*keel.Join[string, int64]) []keel.JoinRecord) (rows []string) {
	cl := o.client()
	defer closeClient(cl)
	ctx := o.t.Context()
	j, err := keel.DeclareJoin(ctx, cl.Keyspace("k", keel.String.Type()), "paid", keel.LeftJoin, keel.String, keel.Int64)
	noError(o.t, err)
	joiner := j.Joiner(keel.JoinOptions{}, func(row keel.JoinRow[string, int64]) error {
		rows = append(rows, fmt.Sprintf("%s matched=%t retract=%t", *row.Left, row.Right != nil, row.Retract))
		return nil
	})
	for _, record := range records(j) {
		noError(o.t, joiner.Add(ctx, record))
	}
	noError(o.t, joiner.Flush(ctx))
	return rows
}

// expectHiddenParts checks what a scan does not show: that entries kept their
// timestamps, and that a join and a job continue from the records of so many rounds.
func (o operator) expectHiddenParts(b compat.Baseline, rounds int) {
	o.t.Helper()
	if b.ClusterVersion >= 2 {
		o.do("state watermark k 50000")
		for _, state := range []string{"event-value", "event-list"} {
			command := "scan k " + state
			eventually(o.t, "only the early key expires", func() error {
				if got := slices.Compact(o.items(command, "key")); !slices.Equal(got, []string{command + ": key=late"}) {
					return fmt.Errorf("got %q", got)
				}
				return nil
			})
		}
	}
	if b.ClusterVersion >= 3 {
		var want []string
		for i := range rounds {
			want = append(want, fmt.Sprintf("item%d matched=false retract=true", i+1), fmt.Sprintf("item%d matched=true retract=false", i+1))
		}
		got := o.join(func(j *keel.Join[string, int64]) []keel.JoinRecord { return []keel.JoinRecord{j.Right("open", 1)} })
		if slices.Sort(got); !slices.Equal(got, want) {
			o.t.Errorf("the join gave %q, want %q", got, want)
		}
	}
	if b.ClusterVersion >= 4 {
		o.expectJobContinues(rounds)
	}
}

func (o operator) expectContent(b compat.Baseline, want []string) {
	o.t.Helper()
	o.healthy()
	if got := o.content(b); len(want) == 0 || !slices.Equal(got, want) {
		o.t.Fatalf("content:\n%s\nthe baseline had:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// eachFixture runs a parallel subtest for each baseline and engine.
func eachFixture(t *testing.T, test func(t *testing.T, b compat.Baseline, engine string)) {
	compat.Each(t, func(t *testing.T, b compat.Baseline) {
		t.Parallel()
		for _, engine := range fixtureEngines {
			t.Run(engine, func(t *testing.T) {
				t.Parallel()
				test(t, b, engine)
			})
		}
	})
}

func TestCompatDataDirectory(t *testing.T) {
	t.Parallel()
	eachFixture(t, func(t *testing.T, b compat.Baseline, engine string) {
		o, f := unpackFixture(t, b, engine)
		o.start(0)
		o.expectContent(b, f.Content)
		o.expectCursor(f, nil)
		o.do("shard scrub")
		o.do("shard compact 1")
		o.do("cluster upgrade finalize --yes")
		o.kill(0)
		o.start(0)
		o.expectContent(b, f.Content)
		o.expectCursor(f, nil)
		o.expectHiddenParts(b, 4)

		earlier := f.Checkpoints["incremental"]
		o.do(fmt.Sprintf("checkpoint rollback %d --yes", earlier.Number))
		// A rollback keeps the newest schemas and quotas.
		isDeclaration := func(line string) bool {
			return strings.HasPrefix(line, "state list:") || strings.HasPrefix(line, "quota list:")
		}
		want := slices.Concat(slices.DeleteFunc(earlier.Content, isDeclaration), slices.DeleteFunc(f.Content, func(line string) bool { return !isDeclaration(line) }))
		o.expectContent(b, slices.Sorted(slices.Values(want)))
		o.expectCursor(f, keel.ErrCursorExpired)
		o.expectHiddenParts(b, 2)
		o.do("reducing add k sum 1 --key a")
		o.do("checkpoint create")
	})
}

func TestCompatCheckpoints(t *testing.T) {
	t.Parallel()
	eachFixture(t, func(t *testing.T, b compat.Baseline, engine string) {
		// The baselines had two shards or more, so these restores merge, keep and split them.
		for kind, at := range map[string]struct{ shards, round int }{"incremental": {1, 2}, "changelog": {2, 3}, "savepoint": {3, 1}} {
			t.Run(kind, func(t *testing.T) {
				t.Parallel()
				o, f := unpackFixture(t, b, engine)
				noError(t, os.RemoveAll(o.n[0].Dir))
				o.start(0)
				from := f.Checkpoints[kind]
				o.do(fmt.Sprintf("cluster init --nodes n1=%s --shards %d --restore file://%s/objects/%s", o.n[0].Raft, at.shards, o.root(), from.Key))
				o.expectContent(b, from.Content)
				o.expectCursor(f, keel.ErrInvalid)
				o.expectHiddenParts(b, at.round)
			})
		}
	})
}

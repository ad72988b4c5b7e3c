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

	"github.com/keelstate/keelstate/internal/harness/compat"
)

var fixtureEngines = []string{"rocks", "mem"}

// fixture is expected.json of a fixture archive: what the baseline itself read from
// the data directory and at each checkpoint beside it.
type fixture struct {
	Content     []string
	Checkpoints map[string]fixtureCheckpoint
}

type fixtureCheckpoint struct {
	Number  int
	Key     string // in the object store
	Content []string
}

// unpackFixture prepares a node of this tree on the files that the baseline wrote.
func unpackFixture(t *testing.T, engine string) (operator, fixture) {
	t.Helper()
	o := singleNode(t, current, current, engine)
	archive, err := zip.OpenReader(compat.Path(engine + ".zip"))
	noError(t, err)
	noError(t, os.CopyFS(o.root(), archive))
	noError(t, archive.Close())
	text, err := os.ReadFile(filepath.Join(o.root(), "expected.json"))
	noError(t, err)
	var f fixture
	noError(t, json.Unmarshal(text, &f))
	return o, f
}

// content returns every declaration and every stored item, one line each.
func (o operator) content() (lines []string) {
	type states struct {
		Items []struct{ Name, StateKind, KeyType, ValueType, Function string }
	}
	var list states
	o.decode("state list", &list)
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
	slices.Sort(lines)
	return lines
}

func (o operator) expectContent(want []string) {
	o.t.Helper()
	o.healthy()
	if got := o.content(); len(want) == 0 || !slices.Equal(got, want) {
		o.t.Fatalf("content:\n%s\nthe baseline had:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestCompatDataDirectory(t *testing.T) {
	for _, engine := range fixtureEngines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			o, f := unpackFixture(t, engine)
			o.start(0)
			o.expectContent(f.Content)
			o.do("shard scrub")
			o.do("shard compact 1")
			o.do("cluster upgrade finalize --yes")
			o.kill(0)
			o.start(0)
			o.expectContent(f.Content)

			earlier := f.Checkpoints["incremental"]
			o.do(fmt.Sprintf("checkpoint rollback %d --yes", earlier.Number))
			o.expectContent(earlier.Content)
			o.do("reducing add k sum 1 --key a")
			o.do("checkpoint create")
		})
	}
}

func TestCompatCheckpoints(t *testing.T) {
	for _, engine := range fixtureEngines {
		// The baseline had two shards, so these restores merge, keep and split them.
		for kind, shards := range map[string]int{"incremental": 1, "changelog": 2, "savepoint": 3} {
			t.Run(engine+"/"+kind, func(t *testing.T) {
				t.Parallel()
				o, f := unpackFixture(t, engine)
				noError(t, os.RemoveAll(o.n[0].Dir))
				o.start(0)
				from := f.Checkpoints[kind]
				o.do(fmt.Sprintf("cluster init --nodes n1=%s --shards %d --restore file://%s/objects/%s", o.n[0].Raft, shards, o.root(), from.Key))
				o.expectContent(from.Content)
			})
		}
	}
}

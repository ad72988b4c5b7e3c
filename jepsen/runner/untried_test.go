//go:build linux

package runner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/jepsen/report"
)

type namedFault struct {
	nemesis.Fault
	name string
	kind nemesis.Kind
}

func (f namedFault) Name() string       { return f.name }
func (f namedFault) Kind() nemesis.Kind { return f.kind }

func TestARunSaysWhatItHasNotTried(t *testing.T) {
	split, merge := nemesis.Record{Name: "split"}, nemesis.Record{Name: "merge"}
	noEffect := []nemesis.Record{{Name: "merge", Idle: true}, {Name: "merge", Skipped: "x"}, {Name: "merge", Error: "x"}}
	for _, c := range []struct {
		injected []nemesis.Record
		took     time.Duration
		want     []string
	}{
		{[]nemesis.Record{split, merge}, time.Hour, nil},
		{append(noEffect, split), time.Hour, []string{"NEVER TRIED: merge;"}},
		{nil, time.Minute, []string{"NEVER TRIED: split, merge;", "TOO SHORT FOR SLOW LEAKS"}},
	} {
		var notes []string
		r := &run{
			Options: Options{CheckGrowth: true, Note: func(s string) { notes = append(notes, s) }},
			report:  &report.Run{ElapsedNs: int64(c.took)},
		}
		for _, name := range []string{"split", "merge"} {
			r.faults = append(r.faults, namedFault{name: name, kind: nemesis.KindRescale})
		}
		r.tried.addFaults(c.injected)
		r.report.Untried = r.untried()
		r.noteWhatWasNotTried()
		if len(notes) != len(c.want) {
			t.Fatalf("after %v and %v, the notes are %q", c.took, c.injected, notes)
		}
		for i, want := range c.want {
			if !strings.HasPrefix(notes[i], want) {
				t.Errorf("%q does not begin with %q", notes[i], want)
			}
		}
	}
}

func TestChecksOfTheStoreAreUntriedUntilTheyHaveRun(t *testing.T) {
	r := &run{Options: Options{Checkpoints: true}, tried: tried{"hang"}}
	is := func(want ...string) {
		t.Helper()
		if got := r.untried(); !slices.Equal(got, want) {
			t.Errorf("untried are %q, want %q", got, want)
		}
	}
	is(checkpointReads)
	r.faults = []nemesis.Fault{namedFault{name: "hang", kind: nemesis.KindStoreHang}}
	r.tried.addChecks(&storeWatch{})
	is(timedWrites, checkpointReads)
	r.tried.addChecks(&storeWatch{whole: 1})
	is(timedWrites)
	r.tried.addChecks(&storeWatch{longest: 1})
	is()
}

func TestARunWithoutFaultsOfTheStoreHasNoVerdictOnThem(t *testing.T) {
	for _, hurt := range []bool{false, true} {
		name := (&storeWatch{spared: !hurt}).result(nil).Name
		rep := report.Run{Options: map[string]string{"checkpoints": "true",
			report.StoreFaultsOption: strconv.FormatBool(hurt)}}
		looked := rep.Looked()
		if !slices.Contains(looked, name) || slices.Contains(looked, "without the store") != hurt {
			t.Errorf("with faults of the store %v, the result is %q, and a run needs %q", hurt, name, looked)
		}
	}
}

func TestAFileIsRefusedAsTheFolderAndKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	if err := os.WriteFile(path, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Run(t.Context(), Options{Dir: path, NodeBinary: "node", CtlBinary: "keelctl"})
	if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), "--out") {
		t.Errorf("the run ends with %v", err)
	}
	if kept, err := os.ReadFile(path); string(kept) != "mine" {
		t.Errorf("the file holds %q: %v", kept, err)
	}
}

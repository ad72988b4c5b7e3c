//go:build linux

package runner

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/jepsen/report"
)

type faultOfKind struct {
	nemesis.Fault
	kind nemesis.Kind
}

func (f faultOfKind) Kind() nemesis.Kind { return f.kind }

func TestARunSaysWhatItHasNotTried(t *testing.T) {
	for _, c := range []struct {
		injected map[string]int
		took     time.Duration
		want     []string
	}{
		{map[string]int{"kill": 1, "pause": 2}, time.Hour, nil},
		{map[string]int{"pause": 2}, time.Hour, []string{"NEVER INJECTED: kill;"}},
		{nil, time.Minute, []string{"NEVER INJECTED: kill, pause;", "TOO SHORT FOR SLOW LEAKS"}},
	} {
		var notes []string
		r := &run{
			Options: Options{CheckGrowth: true, Note: func(s string) { notes = append(notes, s) }},
			report:  &report.Run{ElapsedNs: int64(c.took), Episodes: []report.Episode{{Faults: c.injected}}},
		}
		for _, kind := range []nemesis.Kind{nemesis.KindKill, nemesis.KindKill, nemesis.KindPause} {
			r.faults = append(r.faults, faultOfKind{kind: kind})
		}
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

package metamorphic_test

import (
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/rocks"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/tests/metamorphic"
)

var (
	seed = flag.Uint64("seed", 0, "seed of the random logs; 0 takes a new one")
	ops  = flag.Int("ops", 40, "entries of a log")
	logs = flag.Int("logs", 0, "number of logs per test and theme; 0 is a short run")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	set("rapid.nofailfile", "true") // the seed repeats it
	goleak.VerifyTestMain(m)
}

func set(name, value string) {
	if err := flag.Set(name, value); err != nil {
		panic(err)
	}
}

func TestRandomLogsAgainstTheModelOnMem(t *testing.T) {
	run(t, mem.NewDriver(), 30, 10, check)
}

func TestRandomLogsAgainstTheModelOnRocks(t *testing.T) {
	d, err := rocks.NewDriver(rocks.Options{MemoryBytes: 32 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}()
	run(t, d, 4, 2, check)
}

// A property must hold for every log on an engine. It keeps its stores in dir.
type property func(t *rapid.T, d engine.Driver, log *metamorphic.Log, dir string)

// run checks a property on logs of each theme. basic and others are their numbers in a short run.
func run(t *testing.T, d engine.Driver, basic, others int, holds property) {
	for _, theme := range metamorphic.Themes {
		t.Run(string(theme), func(t *testing.T) {
			n := cmp.Or(*logs, others)
			if theme == metamorphic.Basic {
				n = cmp.Or(*logs, basic)
			}
			t.Logf("repeat with: go test ./tests/metamorphic -run '%s' -seed %d -ops %d -logs %d",
				t.Name(), *seed, *ops, n)
			set("rapid.checks", strconv.Itoa(n))
			// Each test has its own logs.
			set("rapid.seed", fmt.Sprint(*seed+uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
			rapid.Check(t, func(rt *rapid.T) {
				dir := t.TempDir()
				defer func() { _ = os.RemoveAll(dir) }()
				log := generate(rt, theme, *ops, dir)
				defer func() {
					if rt.Failed() {
						rt.Logf("the log, shrunk as far as may be:\n%s", printLog(log))
					}
				}()
				holds(rt, d, log, dir)
			})
		})
	}
}

func generate(t *rapid.T, theme metamorphic.Theme, entries int, dir string) *metamorphic.Log {
	if theme == metamorphic.Basic {
		return metamorphic.Generate(t, entries)
	}
	leader := openMachine(t, dir)
	defer closeMachine(t, leader)
	return metamorphic.GenerateTheme(t, theme, entries, leader)
}

func openMachine(t rapid.TB, dir string) *raftfsm.Machine {
	store, err := mem.NewDriver().Open(filepath.Join(dir, "machine"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := raftfsm.Open(store, raftfsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func closeMachine(t rapid.TB, m *raftfsm.Machine) {
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

// check runs one log on the reference, and on a variant with the engine under
// test in step with the model.
func check(t *rapid.T, d engine.Driver, log *metamorphic.Log, dir string) {
	limit := rapid.IntRange(1, 5).Draw(t, "page")
	model := metamorphic.NewModel(log.Init)
	reference, err := metamorphic.Run(metamorphic.Variant{
		Driver: mem.NewDriver(), Stages: []metamorphic.Stage{{Entries: 1}},
	}, log, filepath.Join(dir, "reference"), nil)
	if err != nil {
		t.Fatalf("reference: %v", err)
	}
	variant := drawVariant(t, d)
	checked := 0
	trace, err := metamorphic.Run(variant, log, filepath.Join(dir, "variant"), func(applied int, m *raftfsm.Machine) error {
		for ; checked < applied; checked++ {
			if err := metamorphic.Check(model, &log.Steps[checked], &reference.Outcomes[checked]); err != nil {
				return fmt.Errorf("entry %d (%s): %w", checked+1, log.Steps[checked].Text, err)
			}
		}
		v, err := m.View()
		if err != nil {
			return err
		}
		defer v.Close()
		if err := metamorphic.CheckReads(model, v, limit); err != nil {
			return fmt.Errorf("reads after entry %d: %w", applied, err)
		}
		return nil
	})
	if err != nil {
		t.Fatalf("%s with stages %v: %v", d.Name(), variant.Stages, err)
	}
	if err := metamorphic.Compare(reference, trace); err != nil {
		t.Fatalf("%s with stages %v differs from the reference: %v", d.Name(), variant.Stages, err)
	}
}

func drawVariant(t *rapid.T, d engine.Driver) metamorphic.Variant {
	v := metamorphic.Variant{Driver: d}
	if budget := rapid.SampledFrom([]int64{1 << 20, 16 << 10, 4 << 10, 0}).Draw(t, "state cache"); budget > 0 {
		v.Driver = accel.NewDriver(d, budget)
	}
	v.Options.MaxBatchOps = rapid.SampledFrom([]int{0, 1, 7}).Draw(t, "batch operations")
	v.Options.MaxBatchBytes = rapid.SampledFrom([]int{0, 1, 500}).Draw(t, "batch bytes")
	for range rapid.IntRange(1, 6).Draw(t, "stages") {
		v.Stages = append(v.Stages, metamorphic.Stage{
			Entries:  rapid.IntRange(1, 12).Draw(t, "entries"),
			After:    metamorphic.Event(rapid.IntRange(0, int(metamorphic.Events)-1).Draw(t, "event")),
			Switches: rapid.Uint64().Draw(t, "switches"),
		})
	}
	return v
}

func printLog(log *metamorphic.Log) string {
	var b strings.Builder
	for i := range log.Steps {
		fmt.Fprintf(&b, "%4d %s\n", log.Steps[i].Entry.Index, log.Steps[i].Text)
	}
	return b.String()
}

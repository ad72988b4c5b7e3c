//go:build linux

package runner

import (
	"slices"
	"strings"
	"time"

	"github.com/keelstate/keelstate/jepsen/nemesis"
)

// cacheFill is about how long a node's memory rises by design, so that a slow leak hides behind it.
const cacheFill = 30 * time.Minute

// noteImpossibleFaults lists the faults that were asked for, and that this machine or cluster cannot have.
func (r *run) noteImpossibleFaults() {
	possible, missing := nemesis.CatalogueOf(r.env, r.Faults)
	r.report.Missing = append(r.report.Missing, missing...)
	if len(missing) > 0 {
		r.note("NOT INJECTED HERE: %d faults of %d", len(missing), len(missing)+len(possible))
	}
	for _, m := range missing {
		r.note("  %s", m)
	}
}

// hurtsStore says whether a fault of the object store is chosen.
func (r *run) hurtsStore() bool {
	return slices.ContainsFunc(r.faults, func(f nemesis.Fault) bool { return nemesis.OfStore(f.Kind()) })
}

// The checks that run only if the schedule gives them an occasion.
const (
	timedWrites     = "writes while only the object store fails"
	checkpointReads = "reading a checkpoint beside faults"
)

// tried has the names of the faults that have had an effect, and of the checks that have had an occasion.
type tried []string

func (t *tried) add(name string) {
	if !slices.Contains(*t, name) {
		*t = append(*t, name)
	}
}

func (t *tried) addFaults(records []nemesis.Record) {
	for i, rec := range records {
		if len(nemesis.Count(records[i:i+1])) > 0 {
			t.add(rec.Name)
		}
	}
}

func (t *tried) addChecks(w *storeWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.longest > 0 {
		t.add(timedWrites)
	}
	if w.whole > 0 {
		t.add(checkpointReads)
	}
}

// untried lists the faults and checks that are chosen and possible, and have not run so far.
func (r *run) untried() []string {
	var names []string
	for _, f := range r.faults {
		names = append(names, f.Name())
	}
	if r.hurtsStore() {
		names = append(names, timedWrites)
	}
	if r.Checkpoints {
		names = append(names, checkpointReads)
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(r.tried, name) })
}

// noteWhatWasNotTried says what the verdict of a run that has ended does not cover.
func (r *run) noteWhatWasNotTried() {
	if len(r.report.Untried) > 0 {
		r.note("NEVER TRIED: %s; give a longer --duration, or --each-fault", strings.Join(r.report.Untried, ", "))
	}
	if r.CheckGrowth && time.Duration(r.report.ElapsedNs) < cacheFill {
		r.note("TOO SHORT FOR SLOW LEAKS: --check-growth needs a --duration of 50m or more to find those")
	}
}

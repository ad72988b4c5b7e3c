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
	if len(missing) > 0 {
		r.note("NOT INJECTED HERE: %d faults of %d", len(missing), len(missing)+len(possible))
	}
	for _, m := range missing {
		r.note("  %s", m)
	}
}

// noteWhatWasNotTried says what the verdict of a run that has ended does not cover.
func (r *run) noteWhatWasNotTried() {
	injected := r.report.Totals().Faults
	var kinds []string
	for _, f := range r.faults {
		if kind := string(f.Kind()); injected[kind] == 0 && !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	if len(kinds) > 0 {
		r.note("NEVER INJECTED: %s; give a longer --duration, or --each-fault", strings.Join(kinds, ", "))
	}
	if r.CheckGrowth && time.Duration(r.report.ElapsedNs) < cacheFill {
		r.note("TOO SHORT FOR SLOW LEAKS: --check-growth needs a --duration of 50m or more to find those")
	}
}

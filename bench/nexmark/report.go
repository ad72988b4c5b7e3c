package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// report holds the trials of one amount of memory, and writes them as Markdown tables.
type report struct {
	memoryMiB int64
	events    int
	setups    []setup
	rows      []row
}

type row struct {
	query string
	outcomes
}

// spread sums up the rounds. With an even number, the median is the upper of the two.
type spread struct{ median, lowest, highest float64 }

func spreadOf(rounds []outcome, figure func(round int, o outcome) float64) spread {
	values := make([]float64, len(rounds))
	for i, o := range rounds {
		values[i] = figure(i, o)
	}
	slices.Sort(values)
	return spread{values[len(values)/2], values[0], values[len(values)-1]}
}

// speedUp compares within each round, because the machine's speed drifts between them.
func (m outcomes) speedUp(name string) spread {
	return spreadOf(m[name], func(round int, o outcome) float64 { return m[baseline][round].seconds / o.seconds })
}

// beyondNoise reports whether a setup differs from the baseline in the same direction in every
// round, and by more than the control ever does. Fewer than three rounds say too little.
func (m outcomes) beyondNoise(name string) bool {
	if len(m[control]) < 3 {
		return false
	}
	same, s := m.speedUp(control), m.speedUp(name)
	noise := max(same.highest, 1/same.lowest)
	return s.lowest > noise || s.highest < 1/noise
}

func (r report) write(w io.Writer) {
	// The setups that ran. The first is the baseline.
	var names []string
	for _, s := range r.setups {
		if slices.ContainsFunc(r.rows, func(q row) bool { return q.outcomes[s.name] != nil }) {
			names = append(names, s.name)
		}
	}
	writeHeader(w, append([]string{fmt.Sprintf("%d MiB: speed-up", r.memoryMiB), "of the rounds", "baseline, events/s"}, names[1:]...))
	for _, q := range r.rows {
		r.writeSpeedUps(w, q, names[1:])
	}
	r.writeMedians(w, "state on disk, MiB", names, "%.1f", func(o outcome) float64 { return float64(o.diskBytes) / (1 << 20) })
	// The counts show whether a policy acted. Elsewhere the switch is fixed.
	onAuto := func(name string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n != name && (!strings.HasPrefix(n, "all") || n == "all-"+name) })
	}
	r.writeMedians(w, "automatic changes of memtables", onAuto("memtable"), "%.0f", func(o outcome) float64 { return float64(o.memtableChanges) })
	r.writeMedians(w, "automatic changes of filters", onAuto("filter"), "%.0f", func(o outcome) float64 { return float64(o.filterChanges) })
}

func (r report) writeSpeedUps(w io.Writer, q row, names []string) {
	rate := spreadOf(q.outcomes[baseline], func(_ int, o outcome) float64 { return float64(r.events) / o.seconds })
	for _, line := range []struct {
		title string
		of    func(spread) float64
	}{
		{"median", func(s spread) float64 { return s.median }},
		{"lowest", func(s spread) float64 { return s.lowest }},
		{"highest", func(s spread) float64 { return s.highest }},
	} {
		writeLine(w, append([]string{q.query, line.title, fmt.Sprintf("%.0f", line.of(rate))}, q.cells(names, func(name string) string {
			if line.title == "median" && q.beyondNoise(name) {
				return fmt.Sprintf("**%.2f**", line.of(q.speedUp(name)))
			}
			return fmt.Sprintf("%.2f", line.of(q.speedUp(name)))
		})...))
	}
}

func (r report) writeMedians(w io.Writer, title string, names []string, format string, figure func(outcome) float64) {
	if len(names) == 0 {
		return
	}
	writeHeader(w, append([]string{fmt.Sprintf("%d MiB: %s", r.memoryMiB, title)}, names...))
	for _, q := range r.rows {
		writeLine(w, append([]string{q.query}, q.cells(names, func(name string) string {
			return fmt.Sprintf(format, spreadOf(q.outcomes[name], func(_ int, o outcome) float64 { return figure(o) }).median)
		})...))
	}
}

// cells leaves those of the setups empty that did not run.
func (q row) cells(names []string, cell func(name string) string) []string {
	cells := make([]string, len(names))
	for i, name := range names {
		if q.outcomes[name] != nil {
			cells[i] = cell(name)
		}
	}
	return cells
}

func writeHeader(w io.Writer, titles []string) {
	fmt.Fprintln(w)
	writeLine(w, titles)
	fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", len(titles)))
}

func writeLine(w io.Writer, cells []string) { fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | ")) }

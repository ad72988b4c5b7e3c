// Package growth finds leaks. After each episode it brings the cluster back to the same data and the same shape, and
// measures what the nodes use. At the end it compares the last third of those measurements with the middle third.
//
// Measurements under faults would not do: a split, a fourth replica or a hung disk each cost more than the limit
// allows, and they come at random.
package growth

import (
	"fmt"
	"strings"

	"github.com/keelstate/keelstate/jepsen/check"
)

const (
	// Name is that of the verdict.
	Name = "growth"
	// Limit is how many times the middle third's peak a resource may reach in the last third.
	Limit = 1.2
	// LeastEpisodes gives each third one measurement.
	LeastEpisodes = 3
)

// Use has what all nodes use together, by the names of Resources.
type Use = map[string]float64

// Resource is something that is measured.
type Resource struct {
	Name, Title string
	// Cycles says that it rises and falls by design, so it is only drawn.
	Cycles bool
	// metric is empty for what Add works out itself.
	metric string
	// largest says that the largest amount of any node counts, and not the sum.
	largest bool
}

// The resources that have no metric.
const (
	nodeMemory    = "node_memory_bytes"
	diskBytes     = "disk_bytes"
	diskFiles     = "disk_files"
	logBytes      = "log_bytes"
	snapshotBytes = "snapshot_bytes"
)

// Resources are in the order of the report.
var Resources = []Resource{
	// A process starts small and its block cache fills, so the sum mostly shows how long ago the nodes were killed.
	{Name: "memory_bytes", Title: "resident memory", metric: "process_resident_memory_bytes", Cycles: true},
	{Name: nodeMemory, Title: "the largest node's memory outside its block cache", largest: true},
	{Name: diskBytes, Title: "bytes on disk"},
	{Name: diskFiles, Title: "files on disk"},
	{Name: "open_files", Title: "open files", metric: "process_open_fds"},
	{Name: "goroutines", Title: "goroutines", metric: "go_goroutines"},
	{Name: "marks", Title: "marks", metric: "keelstate_branched_marks"},
	{Name: "checkpoint_bytes", Title: "bytes of checkpoints", metric: "keelstate_checkpoint_object_bytes",
		largest: true},
	{Name: logBytes, Title: "bytes of Raft log files", Cycles: true},
	{Name: snapshotBytes, Title: "bytes of the newest snapshots", Cycles: true},
}

// Judge compares the measurements of a run's episodes. An episode that has none makes the verdict unknown.
func Judge(episodes []Use) check.Result {
	res := check.Result{Name: Name, Verdict: check.Pass}
	third, end := len(episodes)/3, len(episodes)
	var ratios, faults []string
	for _, r := range Resources {
		if r.Cycles {
			continue
		}
		middle, knownBefore := peak(episodes[end-2*third:end-third], r.Name)
		last, known := peak(episodes[end-third:], r.Name)
		switch {
		case !known || !knownBefore:
			res.Verdict = check.Combine(res.Verdict, check.Unknown)
			faults = append(faults, "a measurement of "+r.Title+" is missing")
		case last > Limit*middle:
			res.Verdict = check.Fail
			faults = append(faults, fmt.Sprintf("the peak of %s is %.0f in the last third, over %v times the %.0f of "+
				"the middle third", r.Title, last, Limit, middle))
		case middle > 0:
			ratios = append(ratios, fmt.Sprintf("%s %.2f", r.Title, last/middle))
		}
	}
	if res.Text = strings.Join(faults, "; "); res.Verdict == check.Pass {
		res.Text = fmt.Sprintf("the peaks of the last %d episodes, relative to the %[1]d before: %s", third,
			strings.Join(ratios, ", "))
	}
	return res
}

func peak(episodes []Use, name string) (most float64, known bool) {
	for _, use := range episodes {
		if _, known = use[name]; !known {
			break
		}
		most = max(most, use[name])
	}
	return most, known
}

package crashtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

// TaskManagers die at any moment of a checkpoint, so some leave a mark that Flink has never heard of.
func TestFlinkLeavesNoMarksOrBranchesAfterKillsAndOutages(t *testing.T) {
	const parallelism = 3
	faults := map[bool]int{false: 4, true: 100}[*long]
	if testing.Short() {
		faults = 3 // one of each kind
	}
	o, r := operator{placeNodes(t, "node", "rocks"), current}, seeded(t)
	for i := range o.n {
		o.start(i)
	}
	o.found(2)
	f := startFlink(t, "state.backend.keelstate.endpoints: "+strings.Join(o.endpoints, ","),
		"state.backend.keelstate.resume-points.interval: 2 s", "state.backend.keelstate.timeout: 5 s")
	taskManagers := []*procs.Process{f.start("taskmanager"), f.start("taskmanager")}
	job := f.submitFlights("--parallelism", fmt.Sprint(parallelism), "-Drestart-strategy.fixed-delay.attempts=10000")
	feed := f.feedFlights("output")
	feed.goesOn("before the faults")
	for fault := range faults {
		pause(t.Context(), time.Duration(r.IntN(500))*time.Millisecond)
		down := r.Perm(len(o.n))[:[]int{0, 1, len(o.n), 0}[fault%4]]
		for _, i := range down {
			o.kill(i)
		}
		if len(down) == 0 {
			i := r.IntN(len(taskManagers))
			taskManagers[i].Kill()
			taskManagers[i] = f.start("taskmanager")
		} else if len(down) > 1 {
			pause(t.Context(), time.Duration(r.IntN(8))*time.Second) // some outages exceed the tasks' timeout
		}
		for _, i := range down {
			o.start(i)
		}
		feed.goesOn(fmt.Sprint("after fault ", fault+1))
	}
	feed.finish()
	f.cancel(job)
	feed.judge()

	f.await("only the retained checkpoint and the resume points have marks", func() error {
		completed, _ := f.checkpoints()
		marks := marksByCheckpoint(t, []byte(o.do("mark list flink")))
		if len(marks) != 1 || marks[slices.Max(completed)] != parallelism {
			return fmt.Errorf("checkpoint %d is retained, and the numbers of marks are %v", slices.Max(completed), marks)
		}
		all := strings.Join(o.items("mark list flink --branches", "type", "label"), "\n")
		if strings.Contains(all, "type=branch") {
			return fmt.Errorf("some branches are open:\n%s", all)
		}
		return nil
	})
	// The cluster releases the pins of a point that an outage has interrupted only after 20 minutes.
	t.Logf("after %d faults: points %q, pins %q", faults, o.items("job resume-points", "point"),
		o.items("mark list flink jobs --label resume", "id"))
}

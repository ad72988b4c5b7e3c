package main

import (
	"strings"
	"testing"
	"time"
)

func TestResumePointsWarnOfWhatSinksDo(t *testing.T) {
	a, c := newJobsAt(t)
	if out := a.says(exitDone, "", "job resume-points"); strings.Contains(out, "sink") {
		t.Errorf("without a point: %s", out)
	}
	j := startFlinkJob(t, c, "billing", 1, 1).point(1)
	a.prints("job resume-points", "point", "p1-1")
	if out := a.says(exitDone, "repeats its output", "job resume-points"); strings.Contains(out, "warning") {
		t.Errorf("with a new point: %s", out)
	}
	j.age = 8 * 24 * time.Hour
	j.point(2)
	a.prints("job resume-points", "point", "p1-1", "p1-2")
	a.says(exitDone, j.id+" in flink/jobs) has a point that is over a week old", "job resume-points")
}

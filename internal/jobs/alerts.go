package jobs

import (
	"fmt"
	"time"
)

// AlertKind names an alert in metrics and listings.
type AlertKind string

// The kinds of alerts.
const (
	Stalled       AlertKind = "stalled"
	NoResumePoint AlertKind = "no-resume-point"
	MarksPileUp   AlertKind = "marks-pile-up"
)

const (
	// patience is the least time without progress or a point that raises an alert. It is Flink's
	// default timeout of a checkpoint.
	patience = 10 * time.Minute
	// missedIntervals is how many of a job's own intervals must pass too.
	missedIntervals = 3
	// manyMarks is the number of unreferenced marks from which they pile up.
	manyMarks = 100
)

// Alert is a risk to one job.
type Alert struct {
	Kind    AlertKind `json:"kind"`
	Title   string    `json:"title"`
	Cause   string    `json:"cause"`
	Remedy  string    `json:"remedy"`
	Command string    `json:"command,omitempty"`
}

// looping is for how long a Flink job has kept starting without a checkpoint.
func (j *Job) looping() time.Duration {
	return age(max(j.part.Restarts.FirstMs, j.ProgressMs), j.part.Restarts.LastMs)
}

// alerts needs a survey that is not partial. hasPoints says that the cluster version allows them.
func (j *Job) alerts(nowMs uint64, hasPoints bool) (out []Alert) {
	if !j.Flink() {
		if late := duration(j.OverdueTimerMs); late > patience {
			out = append(out, Alert{Kind: Stalled, Title: "A job is stalled",
				Cause:  fmt.Sprintf("a timer in the keyspace of %s is overdue by %v", j, late.Round(time.Minute)),
				Remedy: "Check that its workers run:", Command: "keelctl job show KEYSPACE JOB"})
		}
		return out
	}
	checkpointsEvery, pointsEvery := time.Duration(0), time.Duration(0)
	r := j.newestRecord()
	if r != nil {
		checkpointsEvery, pointsEvery = duration(r.CheckpointIntervalMs), duration(r.IntervalMs)
	}
	idle := age(j.ProgressMs, nowMs)
	if looping := j.looping(); looping > patience {
		out = append(out, Alert{Kind: Stalled, Title: "A job is stalled",
			Cause:   fmt.Sprintf("%s has kept restarting for %v without a checkpoint", j, looping.Round(time.Minute)),
			Remedy:  "See its exceptions in Flink. If its checkpoint is gone, resume it from a point:",
			Command: "keelctl job resume-points " + j.ID})
	} else if j.Running && j.ProgressMs != 0 && checkpointsEvery > 0 && // without a record, any pause may be intended
		idle > max(patience, missedIntervals*checkpointsEvery) {
		out = append(out, Alert{Kind: Stalled, Title: "A job is stalled",
			Cause:  fmt.Sprintf("%s has completed no checkpoint for %v", j, idle.Round(time.Minute)),
			Remedy: "See its exceptions in Flink, and the limits of its keyspace:", Command: "keelctl quota list"})
	}
	since := j.PointMs
	if since == 0 {
		since = j.part.StartedMs
	}
	if j.Running && hasPoints && !j.part.WithoutPoints &&
		age(since, j.ProgressMs) > max(patience, missedIntervals*max(pointsEvery, checkpointsEvery)) {
		out = append(out, Alert{Kind: NoResumePoint, Title: "A job has no recent resume point",
			Cause: fmt.Sprintf("%s completes checkpoints, but has stored no whole resume point for %v",
				j, age(since, nowMs).Round(time.Minute)),
			Remedy: "Its JobManager's log has the cause, unless its jar is from release 4."})
	}
	if j.UnreferencedMarks >= manyMarks {
		out = append(out, Alert{Kind: MarksPileUp, Title: "Marks pile up",
			Cause:  fmt.Sprintf("%s has %d marks beyond the checkpoints that Flink retains", j, j.UnreferencedMarks),
			Remedy: "Each keeps a version of the state. List them with:", Command: "keelctl mark list --label " + j.ID})
	}
	return out
}

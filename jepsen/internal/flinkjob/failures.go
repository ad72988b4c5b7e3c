package flinkjob

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// outageReach is how far from an outage its effects can show: a session's lease, and as much again.
const outageReach = 2 * time.Minute

// The reasons are those of docs/errors.md. What the client retries in vain ends as a deadline. The runner judges
// whether a fault explains a node's disk errors.
var (
	outage = regexp.MustCompile(`: (deadline|unavailable|outcome_unknown|session_ended|disk_failed|corrupt): ` +
		`|: internal: .*(?i:input/output error)`)
	// lostBranch follows a write that has timed out or a session that has ended, and may be reported before them.
	lostBranch = regexp.MustCompile(
		`KeelException: ((not_found|conflict): \S*branch\.branch|precondition_failed: \S*branch\.writes)`)
	// abandoned is how a checkpoint ends when its task does.
	abandoned = regexp.MustCompile(
		`\.(Checkpoint|Cancellation|Interrupted)Exception\b|The Keelstate state backend is closed`)
	bug = regexp.MustCompile(
		`\.(NullPointer|ClassCast|\w*IndexOutOfBounds|ConcurrentModification|NoSuchElement)Exception|AssertionError`)
)

// failures judges the failures of tasks and checkpoints, and the backend's warnings.
type failures struct {
	rolledBack bool
	// planned and excused count the failures of tasks.
	planned, excused int
	outagesMs        []int64
	lostBranches     []logLine
}

// add returns an error if nothing can explain the line.
func (f *failures) add(line logLine) error {
	cause := rootCause(line.Trace)
	task := line.Logger == "Task" && line.Trace != ""
	checkpoint := line.Logger == "CheckpointFailureManager" && line.Trace != ""
	switch {
	case bug.MatchString(line.Trace):
		return unexplained(line)
	case !task && !checkpoint:
		if outage.MatchString(line.Text) {
			f.outagesMs = append(f.outagesMs, line.Ms)
		}
	case strings.Contains(cause, "$PlannedFailure"):
		if task {
			f.planned++
		}
		return nil
	case outage.MatchString(cause), f.rolledBack && strings.Contains(cause, "KeelException: rolled_back: "):
		f.outagesMs = append(f.outagesMs, line.Ms)
	case lostBranch.MatchString(cause):
		f.lostBranches = append(f.lostBranches, line)
	case checkpoint && abandoned.MatchString(cause):
	default:
		return unexplained(line)
	}
	if task {
		f.excused++
	}
	return nil
}

// settle returns an error if a branch or a write was lost without an outage. Call it when the job works again.
func (f *failures) settle() error {
	for _, line := range f.lostBranches {
		if !slices.ContainsFunc(f.outagesMs, func(ms int64) bool {
			return max(ms-line.Ms, line.Ms-ms) <= outageReach.Milliseconds()
		}) {
			return unexplained(line)
		}
	}
	return nil
}

func unexplained(line logLine) error {
	return fmt.Errorf("no outage or rollback explains the failure at %s in flink.log: %s",
		time.UnixMilli(line.Ms).Format("15:04:05.000"), rootCause(line.Trace))
}

// rootCause returns the innermost exception of a Java stack trace.
func rootCause(trace string) string {
	causes := strings.Split(trace, "\nCaused by: ")
	cause, _, _ := strings.Cut(causes[len(causes)-1], "\n")
	return cause
}

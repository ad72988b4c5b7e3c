package overview

import (
	"fmt"

	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/jobs"
)

// shownJobs bounds the rows of the page.
const shownJobs = 100

func jobTable(l jobs.Listing) console.Jobs {
	out := console.Jobs{Total: len(l.Jobs), Partial: l.Partial}
	for _, j := range l.Foremost(shownJobs) {
		row := console.Job{Keyspace: j.Keyspace, Name: fmt.Sprintf("%.200s", j.Name), FlinkID: j.ID, Running: j.Running,
			Bytes: j.StoredBytes, RowsPerSecond: j.RowsPerSecond, ProgressMs: j.ProgressMs, PointMs: j.PointMs,
			BackupPointMs: j.BackupPointMs, UnreferencedMarks: j.UnreferencedMarks, OverdueTimerMs: j.OverdueTimerMs,
			Throttled: j.Throttled, Refused: j.Refused}
		for _, a := range j.Alerts {
			row.Alerts = append(row.Alerts, string(a.Kind))
		}
		out.Rows = append(out.Rows, row)
	}
	return out
}

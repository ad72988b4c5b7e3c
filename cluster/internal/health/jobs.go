package health

import (
	"fmt"

	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/jobs"
)

// namedJobs bounds the warnings of one kind that name their job.
const namedJobs = 5

func (s *Survey) jobWarnings() (out []console.Problem) {
	for _, keyspace := range s.FullKeyspaces {
		out = append(out, console.Problem{Title: "A keyspace is at its cap",
			Cause:  fmt.Sprintf("keyspace %q is at its cap, so its writers can only remove data", keyspace),
			Remedy: "Remove data or raise the cap. Its use is shown by:", Command: "keelctl quota list"})
	}
	seen := map[jobs.AlertKind]int{}
	for _, j := range s.Jobs.Jobs {
		for _, a := range j.Alerts {
			switch seen[a.Kind]++; {
			case seen[a.Kind] <= namedJobs:
				out = append(out, console.Problem{Title: a.Title, Cause: a.Cause, Remedy: a.Remedy, Command: a.Command})
			case seen[a.Kind] == namedJobs+1:
				out = append(out,
					console.Problem{Title: a.Title, Cause: fmt.Sprintf("more jobs have the alert %s", a.Kind),
						Remedy: "See them with:", Command: "keelctl job list"})
			}
		}
	}
	return out
}

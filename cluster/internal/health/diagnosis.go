package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/console"
)

// Diagnosis is what a Survey shows.
type Diagnosis struct {
	// Problems keep the cluster from being healthy. Warnings do not.
	Problems, Warnings []string
	// LostQuorum repeats the problem that names the groups without a quorum, if there are any.
	LostQuorum string
	// Console has those of both that the console cannot conclude from its nodes and groups.
	Console []console.Problem
}

// Diagnose returns the problems and warnings.
func (s *Survey) Diagnose() Diagnosis {
	leaderless, lostQuorum := s.leaderless()
	others := slices.Concat(s.missingSystemVoters(), s.bootProblems(), s.rollbackProblems())
	d := Diagnosis{LostQuorum: lostQuorum,
		Problems: slices.Concat(s.nodeProblems(lostQuorum != ""), leaderless, s.missingVoters(), others)}
	for _, text := range others {
		d.Console = append(d.Console, console.Problem{Title: "The cluster needs attention", Cause: text})
	}
	for _, p := range s.findings() {
		if p.Warning {
			d.Warnings = append(d.Warnings, sentence(p))
		} else {
			d.Problems = append(d.Problems, sentence(p))
		}
		d.Console = append(d.Console, p)
	}
	return d
}

// sentence is a finding as the status words it.
func sentence(p console.Problem) string {
	return strings.TrimSuffix(strings.TrimSpace(fmt.Sprintf("%s. %s %s", p.Cause, p.Remedy, p.Command)), ".")
}

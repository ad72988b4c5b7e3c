package main

import (
	"cmp"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"
)

// slowestListed is the length of each list of the slowest.
func slowestListed() int {
	asked, _ := strconv.Atoi(os.Getenv("KEELSTATE_SLOWEST")) // anything else has the default
	return cmp.Or(asked, 15)
}

type timing struct {
	name    string
	seconds float64
}

// note records how long a package or a test took.
func (t *tally) note(stage string, e event) {
	list := &t.Tests
	if e.Test == "" {
		list = &t.Packages
	}
	*list = append(*list, timing{"[" + stage + "] " + outcome{Package: e.Package, Test: e.Test}.name(), e.Elapsed})
}

func (r *runner) saySlowest(what string, all []timing) {
	slices.SortStableFunc(all, func(a, b timing) int { return cmp.Compare(b.seconds, a.seconds) })
	listed := map[string]bool{}
	for _, t := range all {
		if listed[t.name] || len(listed) == slowestListed() {
			continue
		}
		if len(listed) == 0 {
			r.say("\nslowest %s:", what)
		}
		listed[t.name] = true
		r.say("%7.1f s  %s", t.seconds, t.name)
	}
}

// cpuTime includes the children that the command waited for.
func cpuTime(cmd *exec.Cmd) time.Duration {
	if cmd.ProcessState == nil {
		return 0
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

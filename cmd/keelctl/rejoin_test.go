package main

import (
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// rejoinStoppedNode runs `node rejoin` with its usual mistakes, then rightly, and
// returns the JSON that it printed.
func rejoinStoppedNode(t *testing.T) string {
	t.Helper()
	c := cluster.New(t, cluster.Options{Nodes: 3})
	rejoin := func(wantCode int, wantText string, args ...string) string {
		t.Helper()
		// Repeated while the other nodes elect leaders.
		for deadline := time.Now().Add(time.Minute); ; {
			code, stdout, stderr := keelctl(c.Endpoints()[0], append([]string{"node", "rejoin", "-o", "json"}, args...)...)
			if code == wantCode && strings.Contains(stdout+stderr, wantText) {
				return stdout
			}
			if code == exitDone || time.Now().After(deadline) {
				t.Fatalf("%q: exit %d, %s%s", args, code, stdout, stderr)
			}
		}
	}
	rejoin(exitNotFound, "keelctl node list", "n9", "--yes")
	rejoin(exitRefused, "is running", "n1", "--yes")
	c.Stop(2)
	rejoin(exitUsage, "needs --yes", "n3")
	rejoin(exitDone, "RejoinPlan", "n3", "--dry-run")
	return rejoin(exitDone, "now start node n3", "n3", "--yes")
}

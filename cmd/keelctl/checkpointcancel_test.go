package main

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// cancelCommand cancels a checkpoint that waits for a participant, and returns what that printed as JSON.
func cancelCommand(t *testing.T) map[string]string {
	t.Helper()
	c := cluster.New(t, cluster.Options{Nodes: 1})
	if _, err := c.Client().Participate(t.Context(), "silent"); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := keelctl(c.Endpoints()[0], "checkpoint", "create", "--start-only"); code != exitDone {
		t.Fatalf("starting: exit %d, %s", code, stderr)
	}
	code, stdout, stderr := keelctl(c.Endpoints()[0], "checkpoint", "cancel", "-o", "json")
	if code != exitDone || !strings.Contains(stdout, "cancelled by an operator") {
		t.Fatalf("cancelling: exit %d, %s%s", code, stdout, stderr)
	}
	if code, _, stderr := keelctl(c.Endpoints()[0], "checkpoint", "cancel"); code != exitNotFound {
		t.Fatalf("cancelling when none runs: exit %d, %s", code, stderr)
	}
	return map[string]string{"keelctl checkpoint cancel": stdout}
}

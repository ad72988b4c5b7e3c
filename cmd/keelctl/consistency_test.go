package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestConsistencyFlag(t *testing.T) {
	endpoint := cluster.New(t, cluster.Options{Nodes: 1}).Endpoints()[0]
	keelctl(endpoint, strings.Fields("state declare ks v --kind value --key-type string --value-type string")...)
	_, stdout, stderr := keelctl(endpoint, strings.Fields("value set ks v --key k hello -o json")...)
	var written struct{ Token string }
	if err := json.Unmarshal([]byte(stdout), &written); err != nil {
		t.Fatal(err, stderr)
	}
	for level, want := range map[string]int{
		"linearizable": exitDone, "follower": exitDone, "stale=5s": exitDone, "token=" + written.Token: exitDone,
		"token=9.1.1.1.0": exitRefused, "token=1.2": exitUsage, "stale": exitUsage, "stale=-1s": exitUsage, "eventual": exitUsage,
	} {
		for _, line := range []string{"value get ks v --key k", "scan ks v"} {
			code, stdout, stderr := keelctl(endpoint, append(strings.Fields(line), "--consistency", level)...)
			if code != want || strings.Contains(stdout, "hello") != (want == exitDone) {
				t.Errorf("%s with %s: exit %d, %s%s", line, level, code, stdout, stderr)
			}
		}
	}
}

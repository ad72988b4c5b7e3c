package main

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestSwitchesChangeLive(t *testing.T) {
	on := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2, Engine: "rocks"}).Endpoints()[0]
	const explain = "state explain k r -o jsonl --columns switch,setting,active"
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"state declare k r --kind reducing --function sum --value-type int64", exitDone, ""},
		{"reducing add k r --key a 700", exitDone, ""},
		{"reducing add k r --key a 70", exitDone, ""},
		{"state explain k r -o jsonl", exitDone, "it saved 1 of 2 cached writes"},
		{explain, exitDone, `"switch":"merge","setting":"auto","active":"on"`},
		{"state set k r --merge off --cache off --compression zstd -o jsonl", exitDone, `"cache":"off","memtable":"auto"`},
		{explain, exitDone, `"switch":"merge","setting":"off","active":"off"`},
		{"reducing add k r --key a 7", exitDone, ""},
		{"reducing get k r --key a", exitDone, "777"},
		{"state set k r --cache auto --filter prefix", exitUsage, "filter=prefix does not fit a state of kind reducing"},
		{explain, exitDone, `"switch":"cache","setting":"off","active":"off"`},
		{"state set k r --cache auto -o jsonl", exitDone, `"merge":"off"`},
		{explain, exitDone, `"switch":"cache","setting":"auto","active":"on"`},
		{"state set k r --cache maybe", exitUsage, "auto, on, off"},
		{"node memory n1 --by-shard -o jsonl", exitDone, `"shard":2,"pool":"memtables","state":"k/r"`},
		{"node memory n9", exitNotFound, "node list"},
		{"state set k r", exitUsage, "memtable"},
		{"state set k none --cache off", exitNotFound, "state list"},
		{"state explain k none", exitNotFound, "state list"},
	} {
		if code, stdout, stderr := keelctl(on, strings.Fields(c.line)...); code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: exit %d, want %d and %q:\n%s%s", c.line, code, c.code, c.want, stdout, stderr)
		}
	}
}

func TestMemoryOfAStoppedNodeIsAFailure(t *testing.T) {
	c := cluster.New(t, cluster.Options{})
	c.Stop(2)
	if code, _, stderr := keelctl(c.Endpoints()[0], "node", "memory", "n3"); code != exitUnhealthy || !strings.Contains(stderr, "no answer from n3") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

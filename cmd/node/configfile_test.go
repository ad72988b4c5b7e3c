package main

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/mem"
)

func TestFileValuesKeepTheirText(t *testing.T) {
	for _, text := range []string{"010", "0x1F", "1_000", "+1", "1.10", "1e3", "True", "no", "2024-01-02"} {
		c, err := load(t, nil, "--config", writeFile(t, "node-id: &id "+text+"\nzone: *id\npid-file:\ncheckpoint-retain: 0x10\n"))
		if err != nil || c.nodeID != text || c.zone != text || c.pidFile != "" {
			t.Errorf("%s: %+v, %v", text, c, err)
		}
	}
}

func TestDataUnderConvertedNamesIsKept(t *testing.T) {
	t.Chdir(t.TempDir())
	n, err := cluster.New(cluster.Options{NodeID: "8", DataDir: "1", RaftAddr: "127.0.0.1:0", Driver: mem.NewDriver(), OnFatal: func(error) {}})
	if err == nil {
		err = n.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	for written, want := range map[string]string{"010": "8", `"010"`: "010", "011": "011"} {
		c, err := load(t, nil, "--config", writeFile(t, "data-dir: 01\nnode-id: "+written))
		if err != nil || c.nodeID != want || c.dataDir != "1" {
			t.Errorf("%s: %+v, %v", written, c, err)
		}
	}
}

func TestMalformedAddressesAreUsageErrors(t *testing.T) {
	for _, c := range [][2]string{
		{"advertise-host", "http://localhost"}, {"advertise-host", "localhost:1"}, {"advertise-host", "[::1]"},
		{"grpc-addr", "http://localhost:1"}, {"raft-addr", " localhost:1"}, {"http-addr", "//localhost:1"},
		{"advertise-grpc-addr", "localhost:0"}, {"advertise-raft-addr", "me@localhost:1"}, {"join", "local host:1"},
	} {
		if code, _, stderr := here(nil, "config", "explain", "--"+c[0], c[1]); code != exitUsage || !strings.Contains(stderr, c[0]) {
			t.Errorf("%q: code %d, %s", c, code, stderr)
		}
	}
}

func FuzzConfigFile(f *testing.F) {
	f.Add("node-id: n1\ndata-dir: /d\nmemory: 2GiB\njoin: [\"a:1\", \"b:2\"]\npprof: true\n")
	f.Add("node-id: &a 007\ndata-dir: *a\nobject-store: s3://b/p\ncheckpoint-interval: 1m\nlog-size: 1e3MB\n")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := load(t, nil, "--config", writeFile(t, text))
		if err == nil && c.validate() == nil && (c.memory < minMemory || c.nodeID == "") {
			t.Errorf("accepted the node id %q with %d bytes of memory", c.nodeID, c.memory)
		}
	})
}

package main

import (
	"net"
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

func TestEveryDocumentOfTheFileIsRead(t *testing.T) {
	for _, text := range []string{
		"node-id: n1\n---\ncerts-dir: /c\n",
		"---\n# only a comment\n---\nnode-id: n1\n...\n---\ncerts-dir: /c\n---\n",
		"node-id: n1\r\n--- # TLS\r\nnode-id: 'n1'\r\ncerts-dir: /c\r\n",
		"node-id: n1\n--- {certs-dir: /c}\n",
	} {
		c, err := load(t, nil, "--config", writeFile(t, text))
		if err != nil || c.nodeID != "n1" || c.certsDir != "/c" {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
	for text, want := range map[string]string{
		"certs-dir: /a\n---\ncerts-dir: /b\n": "certs-dir has different values in lines 1 and 3",
		"certs-dir:\n---\ncerts-dir: /b\n":    "certs-dir has different values",
		"certs-dir: /a\ncerts-dir: /b\n":      "already defined",
		"node-id: n1\n---\ncert-dir: /c\n":    "unknown keys: cert-dir",
		"node-id: n1\n---\ncerts-dir /c\n":    "line 3",
		"node-id: n1\n...\ncerts-dir: /c\n":   "line",
		"{node-id: n1}\ncerts-dir: /c\n":      "line",
		"  node-id: n1\ncerts-dir: /c\n":      "line",
	} {
		code, _, stderr := here(nil, "config", "explain", "--config", writeFile(t, text))
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: code %d, %s", text, code, stderr)
		}
	}
}

func TestSettingsWithoutEffectAreNamed(t *testing.T) {
	path := writeFile(t, "certs-dir: /c\n")
	for _, c := range []struct{ environ, args, want string }{
		{"KEELSTATE_CERT_DIR=/c", "", "did you mean KEELSTATE_CERTS_DIR"},
		{"KEELSTATE_CERTS_DIR=", "--config " + path, "the environment KEELSTATE_CERTS_DIR is empty"},
		{"", "--certs-dir= --config " + path, "the flag --certs-dir is empty"},
		{"", "--config " + path + " --config " + writeFile(t, ""), "--config is given more than once"},
		{"", "--join a:1 --join b:1", "--join is given more than once"},
	} {
		environ, args := strings.Fields(c.environ), strings.Fields(c.args)
		code, _, stderr := here(environ, append([]string{"config", "explain"}, args...)...)
		if code != 0 || !strings.Contains(stderr, c.want) {
			t.Errorf("%+v: config explain exits with %d: %s", c, code, stderr)
		}
		// The node warns, and then fails at an address that is taken.
		taken, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		args = append(args, "--node-id=n1", "--data-dir="+t.TempDir(), "--grpc-addr="+taken.Addr().String())
		_, _, stderr = here(environ, args...)
		if err := taken.Close(); err != nil || !strings.Contains(stderr, c.want) {
			t.Errorf("%+v: the node logs %s; %v", c, stderr, err)
		}
	}
	environ := []string{"KEELSTATE_PORT=1", "KEELSTATE_ENDPOINTS=a:1", "KEELSTATE_CERTS_DIR=/d", "KEELSTATE_ZONE="}
	if code, _, stderr := here(environ, "config", "explain", "--config", path); code != 0 || stderr != "" {
		t.Errorf("a correct configuration: code %d, %s", code, stderr)
	}
}

package main

import (
	"io"
	"strings"
	"testing"
)

func TestMalformedInputIsRefusedWithoutACluster(t *testing.T) {
	on := silentEndpoint(t)
	for _, line := range []string{
		"node list --endpoints http://" + on, "cluster status --wait 1m --endpoints 127.0.0.1", "checkpoint create --endpoints " + on + "/",
		"state declare k \xff --kind value", "state list \xff", "value get a/b v --key k", "state drop k \x1b --yes", "participant remove \xff --yes",
		"participant remove a/b --yes", "shard transfer 1 --to \xff", "cluster init --nodes n1=http://" + on, "cluster init --nodes a/b=" + on,
		"value set k v x --key k --value-file -", "value set k v --key k --value-file testdata/absent",
	} {
		if f := failing(t, on, io.Discard, append(strings.Fields(line), "-o", "json")...); f.ExitCode != exitUsage || f.Outcome != "not applied" {
			t.Errorf("%q: %+v", line, f)
		}
	}
}

func TestHelpVersionAndMessages(t *testing.T) {
	on := silentEndpoint(t)
	for line, want := range map[string]string{
		"--version": "keelctl version " + binaryVersion(), "keys --help": "without it all namespaces", "scan --help": "without it all namespaces",
		"participant remove \x1b[2J": `\x1b[2J`, "value set k v x --key k -o raw": "it is for the get commands",
		"value set k v --key k -3": "-- before a value", "value set k v --key k -.5": "-- before a value",
	} {
		if _, stdout, stderr := keelctl(on, strings.Fields(line)...); !strings.Contains(stdout+stderr, want) {
			t.Errorf("%q prints %q, want %q", line, stdout+stderr, want)
		}
	}
}

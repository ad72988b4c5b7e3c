package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func quotaLine(on, line string, code int, want string) error {
	if got, stdout, stderr := keelctl(on, strings.Fields(line)...); got != code || !strings.Contains(stdout+stderr, want) {
		return fmt.Errorf("%s: exit %d, want %d and %q:\n%s%s", line, got, code, want, stdout, stderr)
	}
	return nil
}

func TestQuotasAreSetListedAndRemoved(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 1})
	on := c.Endpoints()[0]
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"quota set k --mutations-per-second 500 --non-keyed-bytes 1KiB -o jsonl", exitDone,
			`"maxMutationsPerSecond":500,"maxBytesPerSecond":null,"maxStoredBytes":null,"maxNonKeyedBytes":1024`},
		{"quota set k --mutations-per-second none --bytes-per-second 2MiB -o jsonl", exitDone,
			`"maxMutationsPerSecond":null,"maxBytesPerSecond":2097152,"maxStoredBytes":null,"maxNonKeyedBytes":1024`},
		{"broadcast put k.rules --key a " + strings.Repeat("x", 1024), exitRefused, "--non-keyed-bytes"},
		{"broadcast put k.rules --key a x", exitDone, ""},
		{"quota list -o jsonl", exitDone, `"nonKeyedBytes":2`},
		{"quota list other -o jsonl", exitDone, `"keyspace":"other","mutationsPerSecond":0,"maxMutationsPerSecond":null`},
		{"quota set other --non-keyed-bytes 16MiB", exitRefused, "16776192 are left"},
		{"quota set k", exitUsage, "stored-bytes"},
		{"quota set k --stored-bytes 0B", exitUsage, "none to remove"},
		{"quota set k --stored-bytes 100", exitUsage, "20GiB"},
		{"quota set k --stored-bytes 1.5GiB", exitUsage, "a whole number"},
		{"quota set k 20GiB", exitUsage, "usage: keelctl quota set KEYSPACE"},
		{"quota set k --stored-bytes 20GB", exitUsage, "B, KiB, MiB, GiB or TiB"},
		{"quota set k --stored-bytes 99999999999TiB", exitUsage, "20GiB"},
		{"quota set k --stored-bytes 9000TiB", exitUsage, "stored_bytes"},
		{"quota set k --mutations-per-second -1", exitUsage, "whole number"},
		{"quota set a/b --stored-bytes 1B", exitUsage, "keyspace"},
		{"quota set \xff --stored-bytes 1B", exitUsage, "keyspace"},
		{"quota list \x1b[2J", exitUsage, "keyspace"},
		{"state declare k v --kind value", exitDone, ""},
		{"value set k v some --key a", exitDone, ""},
		{"quota set k --stored-bytes 1B", exitDone, ""},
	} {
		if err := quotaLine(on, step.line, step.code, step.want); err != nil {
			t.Error(err)
		}
	}
	c.Nodes().Eventually("the cap holds", func() error { return quotaLine(on, "value set k v more --key a", exitRefused, "--stored-bytes") })
	if err := quotaLine(on, "quota set k --stored-bytes none --bytes-per-second none --non-keyed-bytes none", exitDone, ""); err != nil {
		t.Error(err)
	}
	if code, stdout, stderr := keelctl(on, "quota", "list", "-o", "jsonl"); code != exitDone || stdout != "" {
		t.Errorf("after all limits are removed: exit %d, %s%s", code, stdout, stderr)
	}
}

func TestQuotasSurviveRollbackRestartRecoveryAndRestore(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{})
	on := c.Endpoints()[0]
	do := func(line, want string) {
		t.Helper()
		c.Nodes().Eventually(line, func() error { return quotaLine(on, line, exitDone, want) })
	}
	const list = "quota list -o jsonl"
	do("quota set undeclared --stored-bytes 7B", "")
	do("checkpoint create", "")
	do("quota set undeclared --stored-bytes 8B", "")
	do("checkpoint rollback 1 --yes", "")
	do(list, `"maxStoredBytes":8,`)
	c.Stop(1)
	c.Stop(2)
	c.Restart(0)
	do("cluster recover --lost n2,n3 --yes", "")
	do(list, `"maxStoredBytes":8,`)
	on = cluster.New(t, cluster.Options{Nodes: 1, Beside: c, Restore: clusterID(t, on) + "/1"}).Endpoints()[0]
	do(list, `"maxStoredBytes":7,`)
}

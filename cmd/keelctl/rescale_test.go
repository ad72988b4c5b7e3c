package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// rescaleCommands runs every rescale command, and returns what each printed as JSON.
func rescaleCommands(t *testing.T) map[string]string {
	t.Helper()
	c := cluster.New(t, cluster.Options{Nodes: 3})
	endpoint := c.Endpoints()[0]
	printed := map[string]string{}
	expect := func(wantCode int, wantText, line string) {
		t.Helper()
		args := strings.Fields(line)
		code, stdout, stderr := keelctl(endpoint, append(args, "-o", "json", "--timeout", "1m")...)
		if code != wantCode || !strings.Contains(stdout+stderr, wantText) {
			t.Fatalf("%s: exit %d, %s%s", line, code, stdout, stderr)
		}
		if code == exitDone {
			printed["keelctl "+args[0]+" "+args[1]] = stdout
		}
	}
	expect(exitUsage, "from 1 to 127", "shard split 1 --at 0")
	expect(exitDone, "RescalePlan", "shard split 1 --dry-run")
	expect(exitNotFound, "keelctl shard list", "shard merge 1 2")
	expect(exitDone, "S2 [8, 128)", "shard split 1 --at 8")
	expect(exitRefused, "already ended", "operation abort 2")
	expect(exitRefused, "replication factor", "node remove n3 --yes")
	expect(exitUsage, "ID=RAFT-ADDR", "node add n4")
	expect(exitRefused, "cannot be reached", "node add n4=n4:7000 --dry-run")
	c.Add("")
	expect(exitDone, "done", "node add n4=n4:7000")
	expect(exitDone, "already a member", "node add n4=n4:7000")
	blocker := filepath.Join(c.Nodes().Dir(3), "groups") // n4 cannot create replicas
	if err := os.WriteFile(blocker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect(exitDone, "started", "shard move 2 --to n4 --no-wait")
	expect(exitDone, "aborted by an operator", "operation abort 4")
	expect(exitRefused, "is running", "node replace n4 --yes")
	c.Stop(3)
	c.Nodes().Wipe(3)
	c.Start(3)
	expect(exitUsage, "needs --yes", "node replace n4")
	expect(exitDone, "done", "node replace n4 --yes")
	expect(exitUsage, "--to", "shard move 2")
	expect(exitDone, "from n3 to n4", "shard move 2 --from n3 --to n4")
	expect(exitDone, "done", "cluster rebalance")
	expect(exitDone, "is balanced", "cluster rebalance")
	expect(exitUsage, "not a number of replicas", "cluster set-replication 0")
	expect(exitRefused, "needs 5 nodes", "cluster set-replication 5")
	expect(exitDone, "no more failures than 3", "cluster set-replication 4 --dry-run")
	expect(exitDone, "already 3", "cluster set-replication 3")
	expect(exitDone, "to add: 2", "cluster set-replication 4")
	expect(exitDone, "3 of 4 replicas", "node drain n3 --reduce --dry-run")
	expect(exitDone, "to drop: 2", "cluster set-replication 3")
	expect(exitDone, "[0, 128)", "shard merge 2 1")
	expect(exitDone, "done", "node drain n3")
	expect(exitRefused, "--undo", "shard move 1 --to n3")
	expect(exitDone, "again", "node drain n3 --undo")
	expect(exitUsage, "needs --yes", "node remove n3")
	endpoint = c.Endpoints()[2]
	expect(exitDone, "done", "node remove n3 --yes")
	c.Nodes().Eventually("the removed node's own answer ends the command", func() error {
		_, err := c.Nodes().Node(2).Operations(t.Context())
		if err != nil {
			err = apierr.ToStatus(err).Err()
		}
		if !(&removal{node: "n3"}).endedBy(err).GetDone() || (&removal{node: "n2"}).endedBy(err) != nil {
			return errors.Join(errors.New("it does not"), err)
		}
		return nil
	})

	endpoint = c.Endpoints()[0]
	expect(exitUsage, "--lost n2,n3", "cluster recover")
	expect(exitUsage, "--lost n2,n4", "cluster recover --lost n2 n4")
	expect(exitNotFound, "keelctl node list", "cluster recover --lost n9 --dry-run")
	expect(exitRefused, "is alive", "cluster recover --lost n2,n4 --yes")
	c.Stop(1)
	c.Stop(3)
	expect(exitRefused, "n4 does not answer", "cluster recover --lost n2 --yes")
	expect(exitDone, "RecoveryPlan", "cluster recover --lost n2,n4 --dry-run")
	expect(exitUsage, "needs --yes", "cluster recover --lost n2,n4")
	expect(exitDone, "keelctl node add", "cluster recover --lost n2,n4 --yes")
	expect(exitDone, "nothing to recover", "cluster recover --lost n2,n4 --yes")
	return printed
}

package crashtest

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/procs"
)

func TestKillALeaderUnderPythonWindowsThroughOnePort(t *testing.T) {
	t.Parallel()
	const half = 2500
	text, err := os.ReadFile(flightsData + "flights-20k.csv")
	noError(t, err)
	lines, c := slices.Collect(bytes.Lines(text))[:2*half], placeNodes(t, "node", "mem")
	for i, n := range c.n {
		_, err := n.Hide()
		noError(t, err)
		c.start(i)
	}
	c.found(2)
	port, err := procs.Forward("127.0.0.1:0", c.n[0].GRPC)
	noError(t, err)
	t.Cleanup(port.Close)
	c.endpoints = []string{port.Addr}

	job, client := &windowsJob{c: c, lines: lines, keyspace: "origins", by: "origin", python: true}, c.client()
	job.restart(1)
	job.feed(t.Context(), half, half)
	eventually(t, "the job has closed a window, and n2 leads a shard", func() error {
		days, err := keel.OpenList(t.Context(), client.Keyspace(job.keyspace, keel.String.Type()), "days", keel.String)
		if err != nil {
			return err
		}
		if rows, err := days.Get(t.Context(), "ATL"); len(rows) == 0 {
			return errors.Join(err, errors.New("no row yet"))
		}
		if c.leader(1) != 1 {
			_, err = c.ctl("shard", "transfer", "1", "--to", "n2")
		}
		return err
	})
	c.kill(1)
	code, printed := job.workers[0].end(bytes.Join(lines[half:], nil))
	if code != 0 || strings.Count(printed, "taking a detour") != 1 {
		t.Fatalf("the worker exited with %d: %s", code, printed)
	}
	job.check(client)
}

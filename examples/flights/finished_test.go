package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/examples/flights/job"
)

func TestAFinishedJobDoesNotKeepAnotherFromRecovering(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	run := func(ctx context.Context, keyspace string, onAck func(job.Ack)) error {
		dir := t.TempDir()
		o, err := parse([]string{"--quiet", "--endpoints", strings.Join(c.Endpoints(), ","), "--input", testInput, "--keyspace", keyspace,
			"--recovery", "rollback", "--report", dir + "/report.csv", "--days", dir + "/days.csv"}, noEnv, os.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		o.job.OnAck = onAck
		if err = execute(ctx, o, os.Stdout, os.Stderr); err == nil {
			checkAnswer(t, dir)
		}
		return err
	}
	if err := run(t.Context(), "first", nil); err != nil {
		t.Fatal(err)
	}
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	if err := run(ctx, "second", func(job.Ack) { kill() }); !errors.Is(err, context.Canceled) {
		t.Fatalf("the killed run ended with %v", err)
	}
	if err := run(t.Context(), "second", nil); err != nil {
		t.Fatal(err)
	}
	// Running either again counts nothing, and undoes nothing of the other.
	for _, keyspace := range []string{"first", "second"} {
		if err := run(t.Context(), keyspace, func(a job.Ack) { t.Errorf("%s counted %+v again", keyspace, a) }); err != nil {
			t.Fatal(err)
		}
	}
}

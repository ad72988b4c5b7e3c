package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/examples/flights/job"
)

func TestARestartDoesNotRollBackAnotherKeyspacesJobUnlessForced(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	dir := t.TempDir()
	run := func(ctx context.Context, onAck func(job.Ack), more ...string) error {
		o, err := parse(append(more, "--quiet", "--endpoints", c.Endpoints()[0], "--input", testInput, "--recovery",
			"rollback", "--report", dir+"/report.csv", "--days", dir+"/days.csv"), noEnv, os.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		o.job.OnAck = onAck
		return execute(ctx, o, os.Stdout, os.Stderr)
	}
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	if err := run(ctx, func(job.Ack) { kill() }); !errors.Is(err, context.Canceled) {
		t.Fatalf("the killed run ended with %v", err)
	}
	other, err := keel.DeclareJob(t.Context(), c.Client().Keyspace("shop", keel.String.Type()), "totals")
	if err == nil {
		_, err = other.AcquireShare(t.Context(), 0, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	err = run(t.Context(), nil)
	if err == nil || !strings.Contains(err.Error(), "shop/totals") ||
		!strings.Contains(err.Error(), "--force-rollback") {
		t.Fatalf("the restart ended with %v", err)
	}
	if err := run(t.Context(), nil, "--force-rollback"); err != nil {
		t.Fatal(err)
	}
	checkAnswer(t, dir)
}

func TestAFinishedJobDoesNotKeepAnotherFromRecovering(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	run := func(ctx context.Context, keyspace string, onAck func(job.Ack)) error {
		dir := t.TempDir()
		o, err := parse([]string{"--quiet", "--endpoints", strings.Join(c.Endpoints(), ","), "--input", testInput,
			"--keyspace", keyspace,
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
		if err := run(t.Context(), keyspace,
			func(a job.Ack) { t.Errorf("%s counted %+v again", keyspace, a) }); err != nil {
			t.Fatal(err)
		}
	}
}

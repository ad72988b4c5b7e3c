package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

func TestClientsAreToldOfARecoveryAndFindEveryKindOfState(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Shards: 2}), testContext(t, 3*time.Minute)
	writes, writers := writesOfEveryKind(ctx), map[string]*writer{}
	for name, write := range writes {
		writers[name] = newWriter(ctx, t, c.Client(), name)
		if err := write(writers[name]); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	job := must[*keel.Job](t)(keel.DeclareJob(ctx, c.Client().Keyspace("jobs", keel.String.Type()), "job"))
	owner := must[*keel.Owner](t)(job.AcquireShare(ctx, 0, 1))
	if err := errors.Join(errOf(owner.Batch().Record("p", 6).Commit(ctx)), owner.Flush(ctx)); err != nil {
		t.Fatal(err)
	}
	admin := c.Client()
	number := checkpoint(t, ctx, admin)
	survivor := c.Nodes().Node(0)
	c.Nodes().Eventually("the survivor has every entry", func() error {
		status, err := survivor.Status(ctx)
		if err != nil {
			return err
		}
		own, err := survivor.NodeStatus(ctx)
		for _, other := range status.Nodes {
			for i, g := range other.Groups {
				if err == nil && own.Groups[i].Last < g.Commit {
					err = fmt.Errorf("it lacks some of %+v", g)
				}
			}
		}
		return err
	})
	c.Stop(1)
	c.Stop(2)
	c.Nodes().Eventually("the recovery is done", func() error {
		plan, err := survivor.Recover(ctx, node.RecoverRequest{Lost: []base.NodeID{"n2", "n3"}})
		if err == nil && plan.Operation != 0 {
			err = fmt.Errorf("operation %d runs", plan.Operation)
		}
		return err
	})

	want := func(times int64) {
		t.Helper()
		if got, _, err := writers["keyed"].count.Get(ctx, "k"); err != nil || got != times {
			t.Errorf("the count is %d, not %d: %v", got, times, err)
		}
		if got, _, err := writers["function"].product.Get(ctx, "k"); err != nil || got != 1<<times {
			t.Errorf("the product is %d after %d writes: %v", got, times, err)
		}
		if rule, err := writers["broadcast"].rules.Get(ctx, "k", keel.Linearizable()); err != nil || !rule.Found {
			t.Errorf("the broadcast entry is %+v: %v", rule, err)
		}
	}
	for name, write := range writes {
		wantRolledBack(t, name, write(writers[name]))
	}
	want(1)
	if err := owner.Flush(ctx); !errors.Is(err, keel.ErrFenced) {
		t.Errorf("an owner from before the recovery: %v", err)
	}
	if offset, err := must[*keel.Owner](t)(job.AcquireShare(ctx, 0, 1)).Offset("p"); offset != 7 || err != nil {
		t.Errorf("the job continues at %d: %v", offset, err)
	}
	for name, write := range writes {
		if err := write(writers[name]); err != nil {
			t.Errorf("%s after it was told: %v", name, err)
		}
	}
	want(2)
	rollBack(t, ctx, admin, number) // to a checkpoint of shards that no longer exist
	want(1)
}

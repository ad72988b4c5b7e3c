package cluster

import (
	"errors"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	node "github.com/keelstate/keelstate/cluster"
)

func TestPositionsKeepTheirReleasedFormatBelowVersion5(t *testing.T) {
	t.Parallel()
	c, ctx := newConfigured(t, Options{Nodes: 1}, func(o *node.Options) { o.MaxClusterVersion = 4 }), t.Context()
	job, err := keel.DeclareJob(ctx, c.Client().Keyspace("k", keel.String.Type()), "job")
	if err != nil {
		t.Fatal(err)
	}
	o, err := job.AcquireShare(ctx, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	declared := o.DeclarePartitions(ctx, map[string]keel.KeyGroups{"p": {}})
	_, marked := o.Batch().Idle("p").Commit(ctx)
	for _, err := range []error{declared, marked, job.ReplaceSpans(ctx, "p", keel.Span{})} {
		if !errors.Is(err, keel.ErrPrecondition) || !strings.Contains(err.Error(), "upgrade finalize") {
			t.Errorf("got %v", err)
		}
	}
	err = errors.Join(o.Reload(ctx), o.ResetPartition(ctx, "p", 7), o.ForgetPartitions(ctx, "q"), o.Reload(ctx))
	if got := string(o.Position(0)); err != nil || got != "KSO\x01\x01p\x07" {
		t.Errorf("the position is %q: %v", got, err)
	}
}

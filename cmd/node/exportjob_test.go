package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
)

func TestOfflineExportKeepsJobsTimersAndFeeds(t *testing.T) {
	p, _ := startWithStore(t, "--object-store", "file://"+t.TempDir())
	ctx := testContext(t)
	noError(t, p.foundSelf(ctx, cluster.FoundSpec{Shards: 2, Replication: 1}))
	c, err := keel.Open(ctx, []string{p.grpcAddr()})
	noError(t, err)
	shop := c.Keyspace("shop", keel.String.Type())
	balance, err := keel.DeclareValue(ctx, shop.WithFeed(keel.Feed{MaxAge: time.Hour}), "balance", keel.Int64)
	noError(t, err)
	timers, err := keel.DeclareEventTimers(ctx, shop, "due")
	noError(t, err)
	_, err = keel.DeclareJob(ctx, shop, "unused")
	noError(t, err)
	job, err := keel.DeclareJob(ctx, shop, "billing")
	noError(t, err)
	worker, err := job.Acquire(ctx, keel.KeyGroups{}, "")
	noError(t, err)
	_, err = worker.Batch().Record("p", 7, balance.SetOp("ann", 5), timers.SetOp("ann", time.UnixMilli(9))).Commit(ctx)
	noError(t, errors.Join(err, worker.Flush(ctx)))

	source, err := bulk.Cluster(ctx, c)
	noError(t, err)
	var live strings.Builder
	ex := &bulk.Exporter{Source: source, Out: &live}
	noError(t, ex.Select(ctx, "", ""))
	noError(t, errors.Join(ex.JSONLines(ctx), c.Close(ctx)))
	for _, part := range []string{fmt.Sprintf(`{"lo":0,"hi":%d,`, worker.KeyGroups().Hi), `"value":9}`, `"maxAgeNs":"3600000000000"`} {
		if !strings.Contains(live.String(), part) {
			t.Errorf("no %s in %s", part, &live)
		}
	}
	if code, stdout, stderr := here(nil, "export", "--from", checkpoint(t, p.grpcAddr()).GetUri()); code != 0 || stdout != live.String() {
		t.Errorf("exit %d: %s%s\nwant:\n%s", code, stdout, stderr, &live)
	}

	var shown []string
	for _, s := range p.node.Overview(ctx).States {
		shown = append(shown, s.Name+" "+s.Kind+s.Function)
	}
	if want := []string{"balance value", "balance feed", "billing job", "due event-timers", "unused job"}; !slices.Equal(shown, want) {
		t.Errorf("the console shows %q, want %q", shown, want)
	}
}

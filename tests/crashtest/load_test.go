package crashtest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/history"
	"github.com/keelstate/keelstate/jepsen/wire"
	"github.com/keelstate/keelstate/jepsen/workload"
)

// states are for a test's own reads and writes.
type states struct {
	client *keel.Client
	probe  *keel.Value[int64]
	regs   *keel.Value[string]
	sum    *keel.Reducing[int64]
}

func declare(t *testing.T, cl *keel.Client) *states {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	k, s := cl.Keyspace("crash", keel.String.Type()), &states{client: cl}
	var errs [3]error
	s.probe, errs[0] = keel.DeclareValue(ctx, k, "probe", keel.Int64)
	s.regs, errs[1] = keel.DeclareValue(ctx, k, "regs", keel.String)
	s.sum, errs[2] = keel.DeclareReducing(ctx, k, "sum", "sum", keel.Int64)
	noError(t, errors.Join(errs[:]...))
	return s
}

// load is workloads of the chaos harness, for tests that inject their own faults.
type load struct {
	t   *testing.T
	all []workload.Workload
	rec *history.Recorder
	// end stops the workloads and waits for their last calls.
	end func()
}

// startLoad writes enough keyed state for small logs to be cut again and again.
func startLoad(c *nodes, seed uint64) *load {
	return startWorkloads(c, workload.All(workload.Config{Seed: seed, Rate: 400, Keys: 32, Batch: 8}), nil)
}

// startWorkloads returns once each workload has something to check. beside, if not nil, runs as long as they do.
func startWorkloads(c *nodes, all []workload.Workload, beside func(context.Context)) *load {
	t := c.t
	rec, err := history.NewRecorder(nil, history.Header{}, history.Options{})
	noError(t, err)
	clients := make([]workload.Client, 2)
	for i := range clients {
		clients[i], err = workload.NewClient(t.Context(), c.client())
		noError(t, err)
	}
	for _, w := range all {
		noError(t, w.Setup(t.Context(), clients, rec))
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { workload.Drive(ctx, all, 3) })
	if beside != nil {
		running.Go(func() { beside(ctx) })
	}
	l := &load{t: t, all: all, rec: rec, end: func() { stop(); running.Wait() }}
	t.Cleanup(l.end)
	eventually(t, "each workload is served", func() error {
		served := map[string]bool{}
		for _, op := range rec.History().Ops {
			served[op.Workload] = served[op.Workload] || op.Outcome == history.OK
		}
		for _, w := range all {
			if !served[w.Name()] {
				return errors.New(w.Name() + " is not")
			}
		}
		return nil
	})
	return l
}

// judge reads what the ended workloads have left, and checks their history.
func (l *load) judge() {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Minute)
	defer cancel()
	for _, w := range l.all {
		noError(l.t, w.Final(ctx))
	}
	noError(l.t, l.rec.Close())
	h := l.rec.History()
	for _, result := range check.Judge(h, check.Options{Limit: time.Minute}) {
		if result.Verdict != check.Pass {
			l.t.Errorf("%+v", result)
		}
	}
	l.t.Logf("%d calls checked", len(h.Ops))
}

// underWorkloads runs do beside all recorded workloads. It then checks their history, the replicas and the files.
func (c *rescalable) underWorkloads(cfg workload.Config, do func()) {
	cfg.Seed, cfg.Batch, cfg.AnyReplica = c.r.Uint64(), 6, true
	ttl, _ := workload.New(workload.TTL, cfg)
	endpoints := c.endpoints
	l := startWorkloads(c.nodes, append(workload.Catalogue(cfg), ttl), func(ctx context.Context) {
		if _, err := wire.Retune(ctx, endpoints, workload.Keyspace, cfg.Seed); err != nil {
			c.t.Error(err)
		}
	})
	do()
	l.end()
	c.t.Logf("operations %v", c.finished)
	c.healthy()
	l.judge()
	c.agree()
	c.checkFiles()
}

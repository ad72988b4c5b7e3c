//go:build linux

package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/history"
	"github.com/keelstate/keelstate/jepsen/internal/job"
	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/jepsen/workload"
)

// rollsBackUnderLoad says whether the fault nemesis.KindRollback is chosen.
func (o *Options) rollsBackUnderLoad() bool {
	const name = string(nemesis.KindRollback)
	return (o.Everything && len(o.Faults) == 0 || slices.Contains(o.Faults, name)) && !slices.Contains(o.Without, name)
}

// keepWriting runs the recorded workloads through a rollback, until stop is called. Their client has one session, so
// each write is undone or refused, and the keys must still read as in the savepoint.
func (e *episode) keepWriting(ctx context.Context) (stop func(), err error) {
	client, err := keel.Open(ctx, e.fleet.Endpoints(), keel.WithOneSession(), keel.WithAttemptTimeout(time.Second),
		keel.WithCallTimeout(setupLimit), keel.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, err
	}
	e.clients = append(e.clients, client)
	store, err := workload.NewClient(ctx, client)
	if err == nil {
		err = store.Registers.Write(ctx, "session", 0) // which opens it
	}
	if err != nil {
		return nil, err
	}
	rec, err := history.NewRecorder(io.Discard, history.Header{}, history.Options{Clock: e.now, Forget: true})
	// Branches belong to the episode's clients, which would write on after the rollback.
	loads := slices.DeleteFunc(slices.Clone(e.workloads),
		func(w workload.Workload) bool { return w.Name() == "branch" })
	for _, w := range loads {
		if err == nil {
			err = w.Setup(ctx, []workload.Client{store}, rec)
		}
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { workload.Drive(ctx, loads, e.Workers) })
	return func() { cancel(); running.Wait(); _ = rec.Close() }, nil
}

// undoUnderLoad is undo while all workloads run. Every second time the shards have changed since the savepoint, and
// every second time all nodes crash once the rollback is done, if the run has such faults.
func (e *episode) undoUnderLoad(ctx context.Context, number uint64, res *rolledBack) time.Duration {
	stop, err := e.keepWriting(ctx)
	if res.err = err; err != nil {
		return 0
	}
	defer stop()
	rnd := rand.New(rand.NewPCG(e.Seed, 0))
	before := e.perhaps(ctx, rnd, "split", "merge", "crash-after-split", "crash-after-merge")
	e.running.at(ctx, job.BeforeRollback)
	record := nemesis.Record{Name: string(nemesis.KindRollback), Kind: nemesis.KindRollback, Begin: time.Now(),
		Description: fmt.Sprint("back to savepoint ", number)}
	took := e.undo(ctx, number, res)
	record.End = time.Now()
	e.record(record)
	e.count([]nemesis.Record{record})
	res.harness = errors.Join(res.harness, before, e.perhaps(ctx, rnd, "kill-all", "power-loss-all"))
	return took
}

// perhaps injects and heals one of the named faults, or none.
func (e *episode) perhaps(ctx context.Context, rnd *rand.Rand, names ...string) error {
	faults := slices.DeleteFunc(slices.Clone(e.faults), func(f nemesis.Fault) bool {
		return !slices.Contains(names, f.Name())
	})
	if len(faults) == 0 || rnd.IntN(2) == 0 {
		return nil
	}
	const brief = 100 * time.Millisecond
	return e.inject(ctx, []nemesis.Fault{faults[rnd.IntN(len(faults))]}, nemesis.Options{Seed: rnd.Uint64(),
		EachOnce: true, MinHold: brief, MaxHold: brief, MinGap: brief, MaxGap: brief}, nil)
}

package flinkjob

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/keelstate/keelstate/jepsen/internal/job"
)

const (
	keyspace       = "flink-chaos"
	maxParallelism = 3
	keptPoints     = 2
)

type flinkJob struct {
	setup  Setup
	dir    folder
	ctl    keelctl
	random *rand.Rand
	jvm    jvm
	seen   journal
	next   handover
	save   func(any) error
	// origin says what the episode has started from.
	origin string
	// points are the resume points at the last look.
	points []point
	// The newest point in the cluster's savepoint is of a checkpoint from savedFirst to savedLast.
	savedFirst, savedLast int64
}

// New returns the job of one episode. The setup comes from Find.
func New(setup Setup) job.Job { return &flinkJob{setup: setup} }

func (f *flinkJob) Start(ctx context.Context, env job.Env) error {
	dir, err := filepath.Abs(env.Dir)
	if err != nil {
		return unproven(err)
	}
	f.dir, f.ctl, f.random = folder(dir), env.Ctl, rand.New(rand.NewPCG(env.Seed, 0))
	f.save = env.Save
	if err := env.Load(&f.next); err != nil {
		return err
	}
	if err := f.jvm.start(f.setup, f.dir, env.Endpoints); err != nil {
		return unproven(fmt.Errorf("starting Flink: %w", err))
	}
	if err := f.awaitEvent(ctx, "Flink has started", func() bool { return f.seen.ready }); err != nil {
		return unproven(err)
	}
	if f.random.IntN(2) == 0 && f.next.hasCheckpoint(f.dir) {
		f.origin = "a retained checkpoint"
		return f.submit(ctx, command{From: "file://" + f.next.Checkpoint, Claim: true}, f.next.CheckpointPosition)
	}
	from, err := f.awaitPoint(ctx, 0)
	switch {
	case err != nil:
		return err
	case from.Path != "":
		f.origin = "a resume point"
	case f.next.PointPosition > 0:
		return errors.New("the resume points of the previous episode are gone")
	default:
		f.origin = "empty state"
	}
	return f.submit(ctx, command{From: from.Path}, f.next.PointPosition)
}

// submit starts a job at another parallelism than the last, waits until it works, and drops its predecessors.
func (f *flinkJob) submit(ctx context.Context, c command, floor int64) error {
	c.Do, c.Seed = "submit", f.random.Int64()
	c.Job = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()) // a repeated seed needs a new id too
	c.Parallelism = (f.next.Parallelism+f.random.IntN(maxParallelism-1))%maxParallelism + 1
	f.seen.submission = submission{id: c.Job, floor: floor, positions: map[int64]int64{}}
	f.next = handover{Parallelism: c.Parallelism, PointPosition: f.next.PointPosition}
	if err := f.save(f.next); err != nil {
		return err
	}
	f.jvm.send(c)
	if err := f.awaitProgress(ctx); err != nil {
		return err
	}
	if _, err := f.awaitPoint(ctx, f.seen.first); err != nil {
		return err
	}
	err := f.await(ctx, "the earlier jobs are dropped", func() error { return f.ctl.dropOthers(ctx, c.Job) })
	if err != nil {
		return err
	}
	return removeOtherCheckpoints(f.dir, c.Job)
}

func (f *flinkJob) At(ctx context.Context, moment job.Moment) error {
	if err := f.catchUp(); err != nil {
		return err
	}
	switch moment {
	case job.BeforeSavepoint:
		last, err := f.awaitPoint(ctx, f.seen.first)
		f.savedFirst = last.Checkpoint
		return err
	case job.AfterSavepoint:
		f.savedLast = f.seen.begun
		return nil
	case job.BeforeRollback:
		if _, err := f.awaitPoint(ctx, f.savedLast+1); err != nil { // so the rollback has a point to undo
			return err
		}
		return f.cancel(ctx)
	case job.AfterRollback:
		return f.resume(ctx)
	default:
		return f.awaitProgress(ctx)
	}
}

func (f *flinkJob) cancel(ctx context.Context) error {
	f.jvm.send(command{Do: "cancel", Job: f.seen.id})
	return f.awaitEvent(ctx, "the job is cancelled", func() bool { return f.seen.ended })
}

// resume continues after a rollback, without Flink's own checkpoints. Flink runs on, as a session cluster would.
func (f *flinkJob) resume(ctx context.Context) error {
	f.seen.failures.rolledBack = true
	from, err := f.awaitPoint(ctx, 0)
	if err != nil {
		return err
	}
	if from.Checkpoint < f.savedFirst || from.Checkpoint > f.savedLast {
		return fmt.Errorf("the newest resume point is %q of checkpoint %d, but the savepoint had one from %d to %d",
			from.Path, from.Checkpoint, f.savedFirst, f.savedLast)
	}
	if err := os.RemoveAll(f.dir.checkpoints()); err != nil {
		return unproven(err)
	}
	f.next.PointPosition = f.seen.positions[from.Checkpoint]
	return f.submit(ctx, command{From: from.Path}, f.next.PointPosition)
}

func (f *flinkJob) Finish(ctx context.Context) (string, error) {
	if err := f.catchUp(); err != nil {
		return "", err
	}
	f.jvm.send(command{Do: "read-back"})
	if _, err := f.awaitPoint(ctx, f.seen.begun+1); err != nil {
		return "", err
	}
	left := remains{job: f.seen.id, parallelism: f.next.Parallelism, calmPoints: f.points}
	if err := f.awaitEvent(ctx, "every key is read back", func() bool {
		return f.seen.completed.Counts.ReadBack == f.seen.completed.Counts.Keys
	}); err != nil {
		return "", err
	}
	if _, err := f.awaitPoint(ctx, newest(f.points).Checkpoint+1); err != nil { // it replaces a calm one
		return "", err
	}
	if err := f.stop(ctx, left); err != nil {
		return "", err
	}
	return f.summary()
}

// stop cancels the job, checks what it leaves, and hands that over to the next episode.
func (f *flinkJob) stop(ctx context.Context, left remains) error {
	if err := f.cancel(ctx); err != nil {
		return err
	}
	if err := f.await(ctx, "only the retained checkpoint and the resume points have marks", func() error {
		holders, err := f.ctl.holders(ctx)
		if err != nil {
			return err
		}
		if f.points, err = f.ctl.points(ctx); err != nil {
			return err
		}
		if left.checkpoint, f.next.Checkpoint, err = retained(f.dir, &f.seen.submission); err != nil {
			return err
		}
		return left.check(holders, f.points)
	}); err != nil {
		return err
	}
	f.jvm.process.Kill()
	if err := f.seen.read(f.jvm.events); err != nil {
		return err
	}
	if err := f.seen.failures.settle(); err != nil {
		return err
	}
	f.next.CheckpointPosition = f.seen.positions[left.checkpoint]
	f.next.PointPosition = f.seen.positions[newest(f.points).Checkpoint]
	return f.save(f.next)
}

func (f *flinkJob) summary() (string, error) {
	counts, reads, failed := f.seen.completed.Counts, f.seen.completed.Reads, f.seen.failures
	text := fmt.Sprintf("%d records checked from %s to record %d, and all %d keys read back at parallelism %d; "+
		"%d reads from the disk tier and %d from the cluster; %d restores, %d failures on purpose and %d by faults",
		counts.Records, f.origin, f.next.CheckpointPosition, counts.Keys, f.next.Parallelism,
		reads.DiskHits, reads.RemoteReads, f.seen.restores, failed.planned, failed.excused)
	switch {
	case reads.DiskHits == 0 || reads.RemoteReads == 0:
		return "", unproven(fmt.Errorf("reads must reach both the disk tier and the cluster (see flink.log): %s", text))
	case failed.planned == 0:
		return "", unproven(errors.New("this Flink has not logged the planned failures, so it may hide others too"))
	}
	return text, nil
}

func (f *flinkJob) Close() { f.jvm.close() }

// unproven returns nil for nil.
func unproven(err error) error {
	if err == nil || errors.Is(err, job.ErrUnproven) {
		return err
	}
	return fmt.Errorf("%w: %w", job.ErrUnproven, err)
}

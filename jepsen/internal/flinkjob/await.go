package flinkjob

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelstate/keelstate/tests/procs"
)

const lookEvery = 500 * time.Millisecond

// catchUp judges the new events, and then whether the JVM still runs.
func (f *flinkJob) catchUp() error {
	running := f.jvm.process.Running()
	if err := f.seen.read(f.jvm.events); err != nil || running {
		return err
	}
	return fmt.Errorf("the JVM has exited (%v), and flink.log ends with: %s", f.jvm.process.Cmd.ProcessState,
		procs.Tail(f.dir.log(), 1500))
}

// await repeats look until it returns nil. No fault is in force, so a wait in vain is a failure.
func (f *flinkJob) await(ctx context.Context, what string, look func() error) error {
	var obstacle error
	for {
		if err := f.catchUp(); err != nil {
			return err
		}
		err := look()
		if err == nil {
			return nil
		}
		if obstacle == nil || ctx.Err() == nil { // a look that was cut off says nothing
			obstacle = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting until %s: %w: %w", what, ctx.Err(), obstacle)
		case <-time.After(lookEvery):
		}
	}
}

func (f *flinkJob) awaitEvent(ctx context.Context, what string, happened func() bool) error {
	return f.await(ctx, what, func() error {
		if !happened() {
			return errors.New("see flink.log")
		}
		return nil
	})
}

// awaitProgress waits for a checkpoint that has not begun yet, and has more records than the last completed one.
func (f *flinkJob) awaitProgress(ctx context.Context) error {
	begun, floor := f.seen.begun, f.seen.floor
	if err := f.awaitEvent(ctx, "the job completes a checkpoint of new records", func() bool {
		return f.seen.completed.Checkpoint > begun && f.seen.floor > floor
	}); err != nil {
		return err
	}
	return f.seen.failures.settle()
}

// awaitPoint returns the newest resume point, once that is of the checkpoint or a later one. For 0, it waits only
// for the cluster's answer.
func (f *flinkJob) awaitPoint(ctx context.Context, checkpoint int64) (point, error) {
	err := f.await(ctx, "the job has a resume point", func() (err error) {
		if f.points, err = f.ctl.points(ctx); err == nil && newest(f.points).Checkpoint < checkpoint {
			err = fmt.Errorf("none of %v is of checkpoint %d or later", f.points, checkpoint)
		}
		return err
	})
	return newest(f.points), err
}

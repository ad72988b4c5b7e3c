// Package job is what the harness knows of workloads that check themselves. Such a job knows what each of its reads
// must return, so it leaves no history, and it can run through a rollback.
package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Env is what a job gets for one episode.
type Env struct {
	// Endpoints are the gRPC addresses of all nodes.
	Endpoints []string
	// Prefix is for names that no other episode may use.
	Prefix string
	Seed   uint64
	// Rate is positive, and bounds a job's events or records per second. The Flink job has a pace of its own.
	Rate float64
	// Dir exists, and is the same in every episode of a run. Files directly in it are kept as logs. Its folders are
	// removed when the run has passed.
	Dir string
	// Ctl runs keelctl against the cluster, and returns its standard output.
	Ctl func(ctx context.Context, args ...string) ([]byte, error)
	// Handover is what this job has saved last on this cluster, also in an earlier run.
	Handover *json.RawMessage
}

// Load reads the handover. It leaves v alone if there is none.
func (e Env) Load(v any) error {
	if len(*e.Handover) == 0 {
		return nil
	}
	if err := json.Unmarshal(*e.Handover, v); err != nil {
		return fmt.Errorf("%w: reading the handover: %w", ErrUnproven, err)
	}
	return nil
}

// Save replaces the handover.
func (e Env) Save(v any) (err error) {
	*e.Handover, err = json.Marshal(v)
	return err
}

// Moment is a point in an episode at which no fault is in force.
type Moment string

// The moments, in their order. An episode without a rollback under load has only the first.
const (
	// Healed follows the faults. A job waits until it has made progress.
	Healed Moment = "after healing"
	// A savepoint of the cluster is taken between these two, while the job works.
	BeforeSavepoint Moment = "before the savepoint"
	AfterSavepoint  Moment = "after the savepoint"
	// The cluster goes back to that savepoint between these two, beside faults, and possibly more than once.
	BeforeRollback Moment = "before the rollback"
	AfterRollback  Moment = "after the rollback"
)

// Job works in the background from Start until Finish. One goroutine at a time calls it, and each context bounds only
// its call. After an error only Close is called. An error fails the episode, unless it is an ErrUnproven.
type Job interface {
	// Start returns once the job works.
	Start(context.Context, Env) error
	// At checks what must hold at a moment, and reports what the job has found so far.
	At(context.Context, Moment) error
	// Finish stops the work and checks its result. It removes from the cluster what later episodes do not use, and
	// says in one line what was checked.
	Finish(context.Context) (summary string, err error)
	// Close ends all of the job's goroutines and processes. It is always called, and at any stage.
	Close()
}

// ErrUnproven says that a job could not do or see enough, through no fault of the product. The verdict is then unknown.
var ErrUnproven = errors.New("nothing is proved")

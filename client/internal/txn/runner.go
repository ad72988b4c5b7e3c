package txn

import (
	"cmp"
	"context"
	"errors"
	"iter"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/internal/state/owner"
)

// ErrTask says that a function has failed. Its Task has the error.
var ErrTask = errors.New("the function of another record or timer has failed")

// Host is the consumer that a Runner works for.
type Host interface {
	Declaration(ctx context.Context, state uint32) (*keel.Declaration, error)
	Read(context.Context, []*intercept.Read)
	// Unsettled returns the batches whose writes have no result yet, oldest first. Settle waits until there is none.
	Unsettled() []*Batch
	Settle(context.Context) error
	// Proceed is asked before each function. An error ends the batch.
	Proceed(context.Context) error
}

// Runner runs one batch at a time. Set its exported fields, and close it.
type Runner struct {
	Host    Host
	Cluster string
	KeyType keel.Type
	// Timers are the sets that have a function.
	Timers owner.TimerSets

	ctx           context.Context
	todo          []*Key
	failure       error
	idle, waiting []*routine
	settle        bool // a waiting read needs what earlier batches write
}

// routine takes keys until none is left or it has to wait.
type routine struct {
	resume func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
	read   intercept.Read
}

// Run returns once no function of the batch runs any more. After an error, nothing of the batch may be stored.
func (r *Runner) Run(ctx context.Context, b *Batch) error {
	r.ctx, r.todo, r.failure = ctx, b.Keys, nil
	for len(r.todo) > 0 && r.failure == nil {
		r.routine().resume()
	}
	for len(r.waiting) > 0 {
		round := r.waiting
		r.waiting = make([]*routine, 0, len(round))
		r.fetch(round)
		for _, co := range round {
			co.resume()
		}
	}
	return r.failure
}

func (r *Runner) fetch(round []*routine) {
	if r.settle && r.failure == nil {
		r.failure = r.Host.Settle(r.ctx)
	}
	if r.settle = false; r.failure != nil {
		return
	}
	reads := make([]*intercept.Read, len(round))
	for i, co := range round {
		reads[i] = &co.read
	}
	r.Host.Read(r.ctx, reads)
	for _, read := range reads {
		r.failure = cmp.Or(r.failure, read.Err)
	}
}

func (r *Runner) routine() (co *routine) {
	if last := len(r.idle) - 1; last >= 0 {
		co, r.idle = r.idle[last], r.idle[:last]
		return co
	}
	co = &routine{}
	co.resume, co.stop = iter.Pull(func(yield func(struct{}) bool) {
		co.yield = yield
		for more := true; more; more = yield(struct{}{}) {
			for len(r.todo) > 0 {
				k := r.todo[0]
				r.todo = r.todo[1:]
				r.runKey(co, k)
			}
			co.read, r.idle = intercept.Read{}, append(r.idle, co)
		}
	})
	return co
}

func (r *Runner) runKey(co *routine, k *Key) {
	for t := k.first; t != nil && r.failure == nil; t = t.next {
		if t.Postponed = t.Timer != nil && !k.consume(t); t.Postponed {
			continue
		}
		if r.failure = r.Host.Proceed(r.ctx); r.failure != nil {
			return
		}
		c := &call{Context: r.ctx, runner: r, routine: co, key: k, task: t}
		if err := c.end(intercept.Guard(c, t.Run)); err != nil && r.failure == nil {
			t.Err, k.failed, r.failure = err, true, ErrTask
		}
	}
}

// Close ends the coroutines.
func (r *Runner) Close() {
	for _, co := range r.idle {
		co.stop()
	}
}

//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/tests/rescaler"
)

// The kinds that are in a catalogue only with Env.Rescaling.
const (
	// KindRescale is operations that change shards and members. Each must finish, whatever hits it.
	KindRescale Kind = "rescale"
	// KindZone is the loss of all nodes of a zone.
	KindZone Kind = "zone"
)

const (
	// replication is that of the harness's clusters.
	replication = 3
	// operationLimit is how long each operation of a change may take while no fault is in force.
	operationLimit = 2 * time.Minute
)

// change is a fault that an operator's commands make up. Only during runs beside other faults, so it must not touch a
// process or a disk unless the change is alone.
type change struct {
	name                  string
	kind                  Kind
	nodes                 int // the least that it needs
	alone, crashes        bool
	before, during, after func(*operator) error
}

func changes() []change {
	const spare = replication + 1
	all := []change{
		{name: "split", during: (*operator).split},
		{name: "merge", during: (*operator).merge},
		{name: "move", nodes: spare, during: (*operator).move},
		{name: "set-replication", nodes: spare, during: (*operator).raiseAndLowerReplication},
		{name: "node-replace", nodes: replication, before: (*operator).loseDisk, during: (*operator).replace},
	}
	for _, c := range all {
		c.name, c.alone, c.crashes = "crash-after-"+c.name, true, true
		all = append(all, c)
	}
	all = append(all,
		change{name: "node-drain", nodes: spare, during: (*operator).drain},
		change{name: "node-remove", nodes: spare, during: (*operator).shrink,
			after: inOrder((*operator).wipe, (*operator).grow)},
		change{name: "node-add", nodes: spare, before: inOrder((*operator).shrink, (*operator).wipe),
			during: (*operator).grow},
		change{name: "missed-move", nodes: spare, alone: true, during: (*operator).missMove})
	for i := range all {
		all[i].kind = KindRescale
	}
	return append(all, change{name: "kill-zone", kind: KindZone, nodes: replication, alone: true,
		before: (*operator).loseZone})
}

func inOrder(steps ...func(*operator) error) func(*operator) error {
	return func(o *operator) (err error) {
		for i := 0; i < len(steps) && err == nil; i++ {
			err = steps[i](o)
		}
		return err
	}
}

// NeedsRescaling says whether a name or kind is in a catalogue only with Env.Rescaling.
func NeedsRescaling(name string) bool {
	return slices.ContainsFunc(changes(), func(c change) bool { return c.name == name || string(c.kind) == name })
}

func rescaleFaults(e *Env) (all []*fault) {
	for _, c := range changes() {
		f := &fault{name: c.name, kind: c.kind, alone: c.alone, inject: e.operate(c), lacks: e.needs(c.nodes)}
		all = append(all, f)
	}
	return all
}

// operate starts a change, whose heal waits for its end. The scheduler injects it first and heals it last.
func (e *Env) operate(c change) func(context.Context, *rand.Rand) (*Injection, error) {
	return func(ctx context.Context, rnd *rand.Rand) (*Injection, error) {
		if c.before != nil || c.alone { // these take a replica away, so all others must be whole
			stop := e.Supervise()
			err := e.Fleet.WaitHealthy(ctx)
			if stop(); err != nil {
				return nil, errors.Join(ErrNotNow, err)
			}
		}
		o := &operator{Env: e, cluster: rescaler.Cluster(e.Fleet.Endpoints()), rnd: rnd, crashes: c.crashes}
		o.ctx, o.giveUp = context.WithCancel(healContext(ctx))
		failed := o.undisturbed(c.before)
		var running sync.WaitGroup
		var busy atomic.Bool
		if failed == nil && c.during != nil {
			busy.Store(!c.alone)
			running.Go(func() {
				defer busy.Store(false)
				pauseFor(ctx, time.Duration(rnd.IntN(600))*time.Millisecond) // other faults may come first
				failed = c.during(o)
			})
		}
		in := newInjection(nil, c.name, nil)
		heal := sync.OnceValue(func() error {
			defer o.giveUp()
			err := o.undisturbed(func(*operator) error { running.Wait(); return failed })
			if err == nil {
				err = o.undisturbed(c.after)
			}
			for _, release := range o.held {
				o.harness = errors.Join(o.harness, release())
			}
			in.Outcome, in.Idle = strings.Join(o.did, "; "), len(o.did) == 0
			if err != nil && o.harness == nil {
				in.Violation = err.Error()
			}
			return o.harness
		})
		in.Heal, in.busy = func(context.Context) error { return heal() }, busy.Load
		return in, nil
	}
}

// undisturbed runs a part of a change while no other fault is in force.
func (o *operator) undisturbed(part func(*operator) error) error {
	if part == nil {
		return nil
	}
	defer o.Supervise()()
	if o.Interrupted != nil {
		defer context.AfterFunc(o.Interrupted, o.giveUp)()
	}
	limit := time.AfterFunc(operationLimit, o.giveUp)
	o.limit.Store(limit)
	err := part(o)
	o.limit.Store(nil)
	if !limit.Stop() && err != nil {
		return fmt.Errorf("after %s without a fault: %w", operationLimit, err)
	}
	return err
}

// renewLimit gives the next operation its own time, unless the time is up already.
func (o *operator) renewLimit() {
	if limit := o.limit.Load(); limit != nil && limit.Stop() {
		limit.Reset(operationLimit)
	}
}

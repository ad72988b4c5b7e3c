package keel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

var (
	// ErrFenced says that another worker has acquired a key group, or that the cluster was
	// rolled back, restored or recovered. The Owner writes nothing more.
	ErrFenced error = base.ErrFenced
	// ErrPosition says that an earlier batch with a position has failed. Call Owner.Reload.
	ErrPosition error = base.ErrPosition
)

// Job has an owner and a source position for each key group; see docs/ownership.md. It is a
// state of its keyspace, and needs cluster version 4.
type Job struct{ h handle }

// DeclareJob declares a job, or opens it if it exists.
func DeclareJob(ctx context.Context, k *Keyspace, name string) (*Job, error) {
	h, err := k.declare(ctx, Declaration{Name: name, Kind: KindJob, ValueType: keygroup.Bytes}, Bytes)
	if err != nil {
		return nil, err
	}
	return &Job{*h}, nil
}

// OpenJob opens a job that exists.
func OpenJob(ctx context.Context, k *Keyspace, name string) (*Job, error) {
	h, err := k.open(ctx, Declaration{Name: name, Kind: KindJob, ValueType: keygroup.Bytes}, Bytes)
	if err != nil {
		return nil, err
	}
	return &Job{*h}, nil
}

// Declaration is the job's declaration.
func (j *Job) Declaration() Declaration { return j.h.decl }

// GroupOwner is what a job has stored for a key group.
type GroupOwner struct {
	Group uint32
	// Token rises with each acquisition, and goes back with the state in a rollback.
	Token uint64
	// Label is that of the last worker that acquired the key group. Fenced says that a
	// rollback, restore or recovery has come since.
	Label  string
	Fenced bool
	// Position is empty and Committed zero if no position was committed.
	Position            []byte
	Acquired, Committed time.Time

	worker, step uint64
}

// Offsets reads the position as Batch.Record keeps it: for each partition, the first offset
// that the key group does not have. Another position is ErrInvalid.
func (g GroupOwner) Offsets() (map[string]uint64, error) {
	partitions, err := owner.ParsePartitions(g.Position)
	if err != nil {
		return nil, harmless(err)
	}
	return partitions.Offsets(), nil
}

// Owners lists those of the key groups that were ever acquired, in order.
func (j *Job) Owners(ctx context.Context, groups KeyGroups) (owners []GroupOwner, err error) {
	err = j.h.client.askEach(ctx, j.h.decl.ID, keelstatepb.QueryKind_QUERY_KIND_OWNERS, groups, func(a groupAnswer) {
		for _, w := range a.GetOwners() {
			g := GroupOwner{Group: w.GetKeyGroup(), Token: w.GetToken(), Label: w.GetLabel(), Fenced: w.GetWorker() == 0,
				Position: w.GetPosition(), Acquired: timeOf(w.GetAcquiredMs()), worker: w.GetWorker(), step: w.GetStep()}
			if w.GetCommittedMs() != 0 {
				g.Committed = timeOf(w.GetCommittedMs())
			}
			owners = append(owners, g)
		}
	})
	return owners, err
}

// AcquireShare acquires Client.Share for one of so many workers, counted from 0.
func (j *Job) AcquireShare(ctx context.Context, worker, workers int) (*Owner, error) {
	groups, err := j.h.client.Share(ctx, worker, workers)
	if err != nil {
		return nil, err
	}
	label := fmt.Sprintf("%d of %d, pid %d", worker, workers, os.Getpid())
	if host, err := os.Hostname(); err == nil && owner.CheckLabel("", label+" on "+host) == nil {
		label += " on " + host
	}
	return j.Acquire(ctx, groups, label)
}

// Acquire makes the caller the owner of key groups and fences their previous owners. The label
// names the worker to people. After an error some of the groups may have no worker; call it again.
func (j *Job) Acquire(ctx context.Context, groups KeyGroups, label string) (*Owner, error) {
	c := j.h.client
	ctx, cancel := c.bounded(atLeader(ctx))
	defer cancel()
	if err := owner.CheckLabel("label", label); err != nil {
		return nil, asError(err)
	}
	groups, err := c.keyGroups(ctx, groups)
	if err != nil {
		return nil, err
	}
	// Of workers that start at the same time, the one that finishes last has all it asked for.
	for attempt := 0; ; attempt++ {
		o := &Owner{job: j, groups: groups, m: c.topo.Load().table.M(), worker: rand.Uint64() | 1, label: label, turn: make(chan struct{}, 1)}
		before, err := j.Owners(ctx, groups)
		if err != nil {
			return nil, err
		}
		for _, g := range before {
			o.token = max(o.token, g.Token)
		}
		o.token++
		if err = o.load(ctx, 0); err == nil {
			return o, nil
		}
		// A new owner reads everything again, so the report of a rollback is of no concern to it.
		if !errors.Is(err, ErrFenced) && !errors.Is(err, ErrIncarnation) || !pause(ctx, c.opts.backoff(attempt)) {
			return nil, err
		}
	}
}

func timeOf(ms uint64) time.Time { return time.UnixMilli(int64(ms)).UTC() }

package keel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// groupsPerRequest keeps the operations on all key groups within a request's limits.
const groupsPerRequest = 4096

// Owner is a worker's hold on some key groups of a job. Its writes to a key group apply only while
// no other worker has acquired that one. It never acquires them again by itself. Goroutines may
// share it, but one of them should make all batches that have a position.
type Owner struct {
	job           *Job
	groups        KeyGroups
	m             int // the cluster's key groups
	worker, token uint64
	label         string

	// turn holds one token for who plans and sends a batch, so that batches leave in the order
	// of their steps.
	turn chan struct{}
	// upgraded says that the cluster was seen at version 5. The turn guards it.
	upgraded bool

	mu sync.Mutex
	progress
	step     uint64 // the newest one given
	loadedAt uint64 // the step of the last Reload
	// loaded has the places as that has read them.
	loaded progress
	// failed is returned by every batch: for ever if it is ErrFenced, else until Reload.
	failed *Error
	// latest is the newest batch with a position.
	latest *ownedWrite
}

// progress is where the key groups are if all batches so far are applied.
type progress struct {
	places []groupPlace // by key group, from the first owned one
	// read has the offsets and watermarks of all batches.
	read owner.Partitions
	// scopes are those that the places declare.
	scopes owner.Scopes
	// idle is the next place that gets an idle key group's position, once the time has come.
	idle   int
	idleAt time.Time
}

type groupPlace struct {
	step uint64
	*position
}

// position is immutable, and shared by the key groups that are at it.
type position struct {
	bytes   []byte
	offsets owner.Partitions
	err     error // why bytes are not offsets
	// own says that offsets are what progress.read once was, so that it covers them.
	own bool
}

func positionOf(bytes []byte) *position {
	offsets, err := owner.ParsePartitions(bytes)
	return &position{bytes: bytes, offsets: offsets, err: harmless(err)}
}

// positionSet gives equal bytes one position.
type positionSet map[string]*position

func (s positionSet) of(bytes []byte) *position {
	if s[string(bytes)] == nil {
		s[string(bytes)] = positionOf(bytes)
	}
	return s[string(bytes)]
}

func (s positionSet) scopes() (scopes owner.Scopes) {
	for _, p := range s {
		scopes.Add(p.offsets)
	}
	return scopes
}

// zoned stands for the key groups that are at one position and in the scopes of the same partitions.
type zoned struct {
	*position
	zone int
}

// KeyGroups are those that were acquired.
func (o *Owner) KeyGroups() KeyGroups { return o.groups }

// Token is the fencing token. It is above that of all earlier owners of the key groups, unless
// a rollback or restore has undone those.
func (o *Owner) Token() uint64 { return o.token }

// Owns reports whether a key of the job's keyspace is in the owner's key groups. A key of
// another type is reported as owned, so that its write fails and is not skipped.
func (o *Owner) Owns(key any) bool {
	cl := o.job.h.cell(key)
	g, err := cl.keyGroup(o.m)
	return cl.err != nil || err != nil || o.groups.Contains(g)
}

func (o *Owner) ownedGroup(cl *cell) (keygroup.Group, error) {
	g, err := cl.keyGroup(o.m)
	if err != nil {
		return 0, invalid("key", err.Error())
	}
	if !o.groups.Contains(g) {
		return 0, invalid("key", fmt.Sprintf("it is in key group %d, and the worker owns %s; "+
			"use only the keys for which Owner.Owns is true", g, o.groups))
	}
	return g, nil
}

// Has reports whether the state of an owned key includes a record of the source, after the batches
// that were started. After a restart that can be so for offsets from Offset on. A job that computes
// its mutations from what it reads must pass over such a record, or it counts it twice. Has uses no
// network. After a failed batch it returns the error that the next batch would get.
func (o *Owner) Has(key any, partition string, offset uint64) (bool, error) {
	cl := o.job.h.cell(key)
	if cl.err != nil {
		return false, cl.err
	}
	g, err := o.ownedGroup(&cl)
	if err != nil {
		return false, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed != nil {
		return false, o.failed.clone()
	}
	if err := o.checkScope(partition, g); err != nil {
		return false, err
	}
	at := o.places[g-o.groups.Lo]
	return at.err == nil && offset < max(at.offsets[partition].Next, o.read[partition].Next), at.err
}

// Position returns the position of a key group after the batches that were started. It is
// empty if there is none or the group is not owned.
func (o *Owner) Position(g keygroup.Group) []byte {
	if !o.groups.Contains(g) {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.places[g-o.groups.Lo].bytes)
}

// Offset returns where to read a partition of the source next: the lowest offset that any
// owned key group lacks, or 0. It fails if the job's positions were not made by Batch.Record.
// If the source is divided by key group, say so with DeclarePartitions; then only those count.
// From a failed batch until Reload, it goes back to what was last read from the cluster, so that
// it never passes a record that is not stored.
func (o *Owner) Offset(partition string) (uint64, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.knownLocked().offset(o.groups.Lo, partition)
}

func (o *Owner) knownLocked() *progress {
	if o.failed != nil && errors.Is(o.failed, ErrPosition) {
		return &o.loaded
	}
	return &o.progress
}

func (p *progress) offset(first keygroup.Group, partition string) (uint64, error) {
	lowest, found, scope := uint64(0), false, p.scopes.Of(partition)
	for i, at := range p.places {
		if at.err != nil {
			return 0, at.err
		}
		if next := at.offsets[partition].Next; scope.Admits(uint32(first)+uint32(i)) && (!found || next < lowest) {
			lowest, found = next, true
		}
	}
	return max(lowest, p.read[partition].Next), nil
}

// Batch starts a batch whose mutations must be in the owner's key groups.
func (o *Owner) Batch() *Batch {
	return &Batch{client: o.job.h.client, owned: &ownedBatch{owner: o}}
}

// AdvanceOp writes nothing. In a batch with SetPosition, it gives a key group without other
// mutations that position.
func (o *Owner) AdvanceOp(g keygroup.Group) Mutation {
	return o.groupOp(keelstatepb.MutationOp_MUTATION_OP_ADVANCE, g)
}

func (o *Owner) groupOp(op keelstatepb.MutationOp, g keygroup.Group) Mutation {
	id := o.job.h.decl.ID
	return Mutation{cell: cell{state: id, group: &g}, pb: &keelstatepb.Mutation{State: id, Op: op, KeyGroup: new(uint32(g))}}
}

// eachGroup commits an operation for every owned key group.
func (o *Owner) eachGroup(ctx context.Context, batch func() *Batch, op func(keygroup.Group) Mutation) error {
	for lo := o.groups.Lo; lo < o.groups.Hi; lo += groupsPerRequest {
		b := batch()
		for g := lo; g < min(lo+groupsPerRequest, o.groups.Hi); g++ {
			b.Add(op(g))
		}
		if _, err := b.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Flush gives every key group the offsets of all records so far. If it succeeds, all batches with
// a position were applied, and the worker was still the owner. Call it at the end of the input.
func (o *Owner) Flush(ctx context.Context) error {
	ctx, cancel := o.job.h.client.bounded(ctx)
	defer cancel()
	return o.eachGroup(ctx, func() *Batch {
		b := o.Batch()
		b.owned.flush = true
		return b
	}, o.AdvanceOp)
}

// Reload reads the stored positions after a batch has failed, and makes sure that no earlier
// batch applies later. Continue at Offset or Position. It does not help against ErrFenced.
func (o *Owner) Reload(ctx context.Context) error {
	ctx, cancel := o.job.h.client.bounded(atLeader(ctx))
	defer cancel()
	if err := o.takeTurn(ctx); err != nil {
		return err
	}
	defer func() { <-o.turn }()
	o.mu.Lock()
	o.step++
	step, failed := o.step, o.failed
	o.mu.Unlock()
	if failed != nil && errors.Is(failed, ErrFenced) {
		return failed.clone()
	}
	err := o.load(ctx, step)
	if err == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failLocked(err, true)
}

func (o *Owner) takeTurn(ctx context.Context) error {
	select {
	case o.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return deadlineError(ctx.Err(), OutcomeNotApplied)
	}
}

func (o *Owner) claim(step uint64) *keelstatepb.Ownership {
	return &keelstatepb.Ownership{Job: o.job.h.decl.ID, Worker: o.worker, Token: o.token, Step: step}
}

// load acquires the key groups, or with a step moves them to it, and reads their positions.
func (o *Owner) load(ctx context.Context, step uint64) error {
	err := o.eachGroup(ctx, func() *Batch { return &Batch{client: o.job.h.client, claim: o.claim(step)} }, func(g keygroup.Group) Mutation {
		m := o.groupOp(keelstatepb.MutationOp_MUTATION_OP_ACQUIRE, g)
		m.pb.Value, m.bytes = []byte(o.label), len(o.label)
		return m
	})
	if err != nil {
		return err
	}
	stored, err := o.job.Owners(ctx, o.groups)
	if err != nil {
		return err
	}
	loaded, shared := progress{idleAt: time.Now().Add(idleAdvance)}, positionSet{}
	for _, g := range stored {
		if g.worker != o.worker {
			break
		}
		loaded.places = append(loaded.places, groupPlace{g.step, shared.of(g.Position)})
	}
	loaded.scopes = shared.scopes()
	if len(loaded.places) != o.groups.Len() {
		return newError(ErrFenced, OutcomeNotApplied, "another worker has just acquired one of the key groups, or the cluster was rolled back; stop this worker")
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	loaded.scopes.Keep(o.scopes)
	o.storedLocked(loaded, step)
	return nil
}

// storedLocked takes in the places that the cluster has at a step.
func (o *Owner) storedLocked(stored progress, step uint64) {
	o.progress, o.failed, o.latest, o.loadedAt = stored, nil, nil, step
	o.loaded = progress{places: slices.Clone(stored.places), scopes: stored.scopes}
}

func (e *Error) clone() *Error { return new(*e) }

// failLocked takes in an error, and returns it as the caller should see it. lost says that the
// owner no longer knows its positions.
func (o *Owner) failLocked(err error, lost bool) error {
	e := asError(err)
	if e.Code == codeIncarnation {
		e = newError(ErrFenced, e.Outcome, "the cluster was rolled back or recovered, and positions went back with the state; acquire the key groups again")
		e.cause = fmt.Errorf("%w: %w", ErrFenced, ErrIncarnation)
	}
	switch {
	case errors.Is(e, ErrFenced):
		o.failed = e.clone()
		o.failed.Outcome, o.failed.Ordinal, o.failed.Field, o.failed.Shard = OutcomeNotApplied, -1, "", 0
	case lost && o.failed == nil:
		o.failed = newError(ErrPosition, OutcomeNotApplied, fmt.Sprintf("an earlier batch has failed with %s; call Reload, and read the source again from the stored position", e.Code))
	}
	return e
}

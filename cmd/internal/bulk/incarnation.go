package bulk

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

// Incarnation is the one in which an import or export began. A client's reads continue
// after a rollback or recovery, so a run of several reads has to ask.
type Incarnation struct {
	client *keel.Client
	number uint64
}

// CurrentIncarnation asks a quorum, since a node may not have heard of a rollback yet.
func CurrentIncarnation(ctx context.Context, c *keel.Client) (Incarnation, error) {
	var number uint64
	var at *keelstatepb.NonKeyedPosition
	err := c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		at, err = keelstatepb.NewNonKeyedClient(conn).WaitForRevision(ctx, &keelstatepb.Freshness{Linearizable: true})
		return err
	})
	if err == nil || beforeNonKeyed(err) {
		err = c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			t, err := keelstatepb.NewClusterClient(conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{MinRevision: at.GetRevision().GetNumber()})
			number = t.GetIncarnation()
			return err
		})
	}
	if e, ok := errors.AsType[*keel.Error](err); ok {
		e.Outcome = keel.OutcomeNotApplied // these are reads
	}
	if err != nil {
		return Incarnation{}, err
	}
	known, err := c.Topology(ctx)
	return Incarnation{c, max(number, known.GetIncarnation())}, err
}

// beforeNonKeyed says that the cluster's version is below 2.
func beforeNonKeyed(err error) bool {
	return errors.Is(err, keel.ErrUnsupported) || errors.Is(err, keel.ErrPrecondition)
}

// Check takes the outcome of some work, and returns keel.ErrIncarnation with the hint in its
// place if the incarnation has ended.
func (i Incarnation) Check(ctx context.Context, outcome error, hint string) error {
	if errors.Is(outcome, keel.ErrUnavailable) || errors.Is(outcome, keel.ErrDeadline) {
		return outcome // asking would only wait again
	}
	now, err := CurrentIncarnation(ctx, i.client)
	if err == nil && now.number != i.number {
		return keel.NewError(keel.ErrIncarnation, keel.OutcomeNotApplied, "", hint)
	}
	return cmp.Or(outcome, err)
}

// Run calls load, and fails if a rollback or recovery may have undone what that imported or
// skipped. The session reports one only if another write follows it.
func (im *Importer) Run(ctx context.Context, load func() error) error {
	asking, cancel := step(ctx, im.Patience)
	defer cancel()
	began, err := CurrentIncarnation(asking, im.Client)
	if err != nil {
		return err
	}
	err = load()
	asking, cancel = step(ctx, im.Patience)
	defer cancel()
	return began.Check(asking, err, importRolledBack)
}

const importRolledBack = "the cluster was rolled back or recovered during the import, so imported records may be gone; repeat the command"

// pinned is a running cluster, of which it returns only what one incarnation holds.
type pinned struct {
	live
	began Incarnation
}

// Cluster returns a running cluster as a Source, whose reads fail after a rollback or recovery.
func Cluster(ctx context.Context, c *keel.Client) (Source, error) {
	began, err := CurrentIncarnation(ctx, c)
	return pinned{live{c}, began}, err
}

func (p pinned) check(ctx context.Context, outcome error) error {
	return p.began.Check(ctx, outcome, "the cluster was rolled back or recovered during the export; discard what was written, and export again")
}

// Each checks before the first record. From there on the client keeps to its incarnation.
func (p pinned) Each(ctx context.Context, d keel.Declaration, f func(keel.RawItem) error) error {
	checked := false
	err := p.live.Each(ctx, d, func(it keel.RawItem) error {
		if !checked {
			if err := p.check(ctx, nil); err != nil {
				return err
			}
			checked = true
		}
		return f(it)
	})
	if checked && !errors.Is(err, keel.ErrIncarnation) {
		return err
	}
	return p.check(ctx, err)
}

func (p pinned) Owners(ctx context.Context, d keel.Declaration) ([]keel.GroupOwner, error) {
	owners, err := p.live.Owners(ctx, d)
	return owners, p.check(ctx, err)
}

func (p pinned) NonKeyedStates(ctx context.Context) ([]keel.NonKeyedState, error) {
	states, err := p.live.NonKeyedStates(ctx)
	return states, p.check(ctx, err)
}

func (p pinned) Entries(ctx context.Context, s keel.NonKeyedState) ([]broadcastEntry, error) {
	entries, err := p.live.Entries(ctx, s)
	return entries, p.check(ctx, err)
}

func (p pinned) Subtasks(ctx context.Context, s keel.NonKeyedState) (each [][][]byte, all [][]byte, err error) {
	each, all, err = p.live.Subtasks(ctx, s)
	return each, all, p.check(ctx, err)
}

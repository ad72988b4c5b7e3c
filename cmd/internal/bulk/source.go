package bulk

import (
	"context"

	keel "github.com/keelstate/keelstate/client"
)

// Source is what an Exporter reads. Keys and values are canonical bytes.
type Source interface {
	KeyGroups(ctx context.Context) (int, error)
	// States lists the keyed states of a keyspace, or of all if it is empty.
	States(ctx context.Context, keyspace string) ([]keel.Declaration, error)
	// Each is keel.RawState.Each.
	Each(ctx context.Context, d keel.Declaration, f func(keel.RawItem) error) error
	// Owners is keel.Job.Owners for all key groups.
	Owners(ctx context.Context, d keel.Declaration) ([]keel.GroupOwner, error)
	// Spans is keel.Job.Spans.
	Spans(ctx context.Context, d keel.Declaration) ([]keel.Span, error)
	NonKeyedStates(ctx context.Context) ([]keel.NonKeyedState, error)
	// Entries returns a broadcast state.
	Entries(ctx context.Context, s keel.NonKeyedState) ([]keel.Entry[[]byte, []byte], error)
	// Subtasks returns the elements of each subtask of an operator list, and for a union
	// those of all.
	Subtasks(ctx context.Context, s keel.NonKeyedState) (each [][][]byte, all [][]byte, err error)
}

// live is a running cluster.
type live struct{ *keel.Client }

func (c live) KeyGroups(ctx context.Context) (int, error) {
	topology, err := c.Topology(ctx)
	return int(topology.GetKeyGroups()), err
}

func (c live) Each(ctx context.Context, d keel.Declaration, f func(keel.RawItem) error) error {
	return c.Raw(d).Each(ctx, f)
}

func (c live) Owners(ctx context.Context, d keel.Declaration) ([]keel.GroupOwner, error) {
	job, err := keel.OpenJob(ctx, c.Keyspace(d.Keyspace, d.KeyType), d.Name)
	if err != nil {
		return nil, err
	}
	return job.Owners(ctx, keel.KeyGroups{})
}

func (c live) NonKeyedStates(ctx context.Context) ([]keel.NonKeyedState, error) {
	states, err := c.Client.NonKeyedStates(ctx, "", keel.Linearizable())
	if beforeNonKeyed(err) {
		return nil, nil // before cluster version 2 there is no such state
	}
	return states, err
}

func (c live) Entries(ctx context.Context, s keel.NonKeyedState) ([]broadcastEntry, error) {
	entries, _, err := (&broadcastHeading{s.Name, s.KeyType, s.ValueType}).open(c.Client).Entries(ctx, keel.Linearizable())
	return entries, err
}

func (c live) Subtasks(ctx context.Context, s keel.NonKeyedState) (each [][][]byte, all [][]byte, err error) {
	list, err := keel.OpenOperatorList(ctx, c.Client, s.Name, canonical{s.ValueType})
	if err != nil {
		return nil, nil, err
	}
	each = make([][][]byte, list.Parallelism())
	for i := range each {
		if each[i], err = list.Get(ctx, i); err != nil {
			return nil, nil, err
		}
	}
	if s.Distribution == keel.Union {
		all, err = list.All(ctx)
	}
	return each, all, err
}

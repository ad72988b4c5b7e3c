package metamorphic

import (
	"cmp"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// content is what the states outside Model.Data hold. The values of its maps are replaced and never changed, so
// clones share them. Entries of a dropped state stay, because its id is not used again.
type content struct {
	timers  map[timerID]state.Timer
	owners  map[groupID]owner.Record
	spans   map[spanID]owner.Span
	holders map[holderID]holder
	feeds   map[groupID]feedLog
}

// groupID is one key group of one state.
type groupID struct {
	state engine.FamilyID
	group keygroup.Group
}

// cellID is one key and namespace of one state.
type cellID struct {
	groupID
	key string
	// namespace is empty for the void one, and otherwise has a plus sign in front, so that it sorts as in a scan.
	namespace string
}

func cellOf(mu *state.Mutation) cellID {
	id := cellID{groupID: groupID{mu.State, mu.Group}, key: string(mu.Key)}
	if mu.Namespace.Set {
		id.namespace = "+" + string(mu.Namespace.Bytes)
	}
	return id
}

func (a cellID) Compare(b cellID) int {
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.key, b.key), cmp.Compare(a.namespace, b.namespace))
}

func newContent() content {
	return content{map[timerID]state.Timer{}, map[groupID]owner.Record{},
		map[spanID]owner.Span{}, map[holderID]holder{}, map[groupID]feedLog{}}
}

func (c content) clone() content {
	return content{maps.Clone(c.timers), maps.Clone(c.owners),
		maps.Clone(c.spans), maps.Clone(c.holders), maps.Clone(c.feeds)}
}

// draft is a copy of the model on which the mutations of one request are tried.
type draft struct {
	Model
	session uint64
	// changes are what the request adds to each feed and key group.
	changes map[groupID][]state.Change
}

func (m *Model) draft(session base.SessionID) *draft {
	x := &draft{Model: *m, session: uint64(session), changes: map[groupID][]state.Change{}}
	x.Data, x.content = m.Data.Clone(), m.clone()
	return x
}

// mutate applies all mutations, or none. In that case it returns the ordinal of the one that was refused.
func (m *Model) mutate(q *raftfsm.Request, ms []raftfsm.Mutation) (ordinal int, err error) {
	x := m.draft(q.Session)
	for i := range ms {
		if err := x.apply(&ms[i].Mutation); err != nil {
			return int(ms[i].Ordinal), err
		}
		x.advanceOwner(&q.Ownership, &ms[i])
	}
	x.publishChanges()
	m.Data, m.content = x.Data, x.content
	return -1, nil
}

func (x *draft) apply(mu *state.Mutation) error {
	x.Sequence++
	d := x.Declared[mu.State]
	if d == nil {
		return base.ErrUndeclared
	}
	if d.Kind < state.KindBranched {
		return x.applyKeyed(d, mu)
	}
	if err := (state.Layout{M: x.Init.M}).ValidateMutation(d, mu); err != nil {
		return err
	}
	switch mu.Op {
	case state.OpBranch:
		return x.callBranch(mu)
	case state.OpTimerSet, state.OpTimerDelete, state.OpTimerConsume:
		return x.applyTimer(d, mu)
	case state.OpSpan:
		return x.replaceSpan(mu)
	case state.OpFeedTrim:
		x.trimFeed(mu)
	}
	return nil
}

// sortedValues returns the values of the wanted keys, in the order of those.
func sortedValues[K interface {
	comparable
	Compare(K) int
}, V any](all map[K]V, wanted func(K) bool) (values []V) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(k K) bool { return !wanted(k) })
	slices.SortFunc(keys, K.Compare)
	for _, k := range keys {
		values = append(values, all[k])
	}
	return values
}

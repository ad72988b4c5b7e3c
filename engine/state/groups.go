package state

import (
	"cmp"
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Operations and queries that name key groups instead of a key.

// GroupQuery is what the queries from QueryOwners on read.
type GroupQuery struct {
	// Groups may reach beyond the shard; the answer says which it covers.
	Groups keygroup.Range
	// WatermarkMs is that of QueryDueTimers in event time.
	WatermarkMs *uint64
	Share       TimerShare
	Feed        FeedQuery
	// At is set by the shard.
	At Instant
}

// Instant is a shard at the time of a read.
type Instant struct {
	Range                          keygroup.Range
	Incarnation, Sequence, ClockMs uint64
	// Feed is that of the queried state, or 0. Newest returns at least the sequence of a key
	// group's newest row in it.
	Feed   engine.FamilyID
	Newest func(keygroup.Group) uint64
}

// GroupAnswer is the answer to a GroupQuery.
type GroupAnswer struct {
	Groups keygroup.Range
	Owners []GroupOwner
	Timers []Timer
	// NextMs is the time of the earliest timer that is not due, if none is; otherwise it may be 0.
	NextMs   uint64
	Changes  []Change
	Position feed.Runs
	// More says that the page did not hold all timers or changes.
	More bool
	// Bytes is roughly the size of what the page holds.
	Bytes int
	// Await is set by a replica if its one query found no due timers or changes. It returns when
	// another read may find some, or the context ends.
	Await func(context.Context)
}

// GroupOwner is a job's record of a key group. After a change of the incarnation it has no worker.
type GroupOwner struct {
	Group keygroup.Group
	owner.Record
}

// OfGroups reports whether the query has a GroupQuery.
func (k QueryKind) OfGroups() bool { return k >= QueryOwners && k <= QuerySweepTimers }

// OfTimers reports whether the query is for due timers.
func (k QueryKind) OfTimers() bool { return k == QueryDueTimers || k == QuerySweepTimers }

// OfGroup reports whether the mutation names a key group and no key.
func (o Op) OfGroup() bool { return o >= OpAcquire && o <= OpSpan }

// GroupKey is the engine key of a job's record, and the prefix of a key group's timers and
// changes. It is the cell of an empty key, so the engines' prefix filters apply.
func (l Layout) GroupKey(g keygroup.Group) []byte { return l.cell(g, nil, Namespace{}) }

// notByKey is the error for a call that the kinds from KindJob on do not have.
func notByKey(d *Declaration, field string) error {
	hint := "watch the state that it belongs to"
	switch {
	case d.Kind == KindJob:
		hint = "acquire its key groups, or list their owners with: keelctl job show"
	case d.Kind.IsTimers():
		hint = "set, delete or consume a timer, ask for the due ones, or scan them"
	}
	return refuse(fmt.Errorf("%w: the state is of kind %s", base.ErrWrongKind, d.Kind), field, hint)
}

func validateGroupedDeclaration(d *Declaration) error {
	want := keygroup.Bytes
	if d.Kind.IsTimers() {
		want = keygroup.Int64
	}
	switch {
	case d.ValueType != want:
		return base.Invalid("value_type", fmt.Sprintf("a state of kind %s has the value type %s", d.Kind, want))
	case d.TTL != (TTL{}):
		return base.Invalid("ttl_ms", fmt.Sprintf("a state of kind %s has no TTL, because a job must not lose positions or timers; declare it without one", d.Kind))
	case d.Schema != "":
		return base.Invalid("schema", fmt.Sprintf("a state of kind %s has no schema", d.Kind))
	case d.Kind == KindFeed && feed.Source(d.Function) == 0, d.Kind != KindFeed && d.Function != "":
		return base.Invalid("function", "only reducing and aggregating states have a function")
	}
	return nil
}

func (l Layout) validateGroupMutation(d *Declaration, m *Mutation) error {
	switch {
	case m.State != d.ID:
		return base.Invalid("state", "name the declaration that the request is for")
	case int(m.Group) >= l.M:
		return base.Invalid("key_group", fmt.Sprintf("use one below %d", l.M))
	case len(m.Key) > 0 || m.Namespace.Set:
		return base.Invalid("key", "the operation is for a key group; leave key and namespace out")
	case m.Op == OpFeedTrim && len(m.Value) != 8:
		return base.Invalid("value", "give the sequence of a row")
	case m.Op == OpSpan:
		if _, err := l.spanOf(m); err != nil {
			return err
		}
	case m.Op == OpAcquire:
		if err := owner.CheckLabel("value", string(m.Value)); err != nil {
			return err
		}
	}
	return checkUnused(m)
}

func (l Layout) validateGroupQuery(d *Declaration, q *Query) error {
	g := q.Groups
	switch {
	case !q.Kind.OfGroups() && g != nil:
		return base.Invalid("key_groups", "the query is of one key")
	case !q.Kind.OfGroups():
		return notByKey(d, "kind")
	case q.State != d.ID:
		return base.Invalid("state", "name the declaration that the request is for")
	case g == nil || g.Groups.Lo >= g.Groups.Hi || int(g.Groups.Hi) > l.M:
		return base.Invalid("key_groups", fmt.Sprintf("use a range [lo, hi) with lo < hi <= %d", l.M))
	case len(q.Key) > 0 || q.Namespace.Set || len(q.UserKey) > 0 || q.Branch != nil,
		len(q.Cursor) > 0 && q.Kind < QuerySpans:
		return base.Invalid("key", "the query is of key groups; leave out key, namespace, user_key, cursor and branch")
	case (q.Kind == QueryOwners || q.Kind == QuerySpans) && d.Kind != KindJob, q.Kind.OfTimers() && !d.Kind.IsTimers():
		return refuse(fmt.Errorf("%w: query %d on a state of kind %s", base.ErrWrongKind, q.Kind, d.Kind), "kind", "")
	case q.Kind == QueryWatermark && !d.TTL.EventTime:
		return base.Invalid("state", "only a state with a TTL in event time has a watermark")
	}
	if err := validateRangeQuery(d, q); err != nil {
		return err
	}
	if err := validatePage(q.Limit, q.PageBytes); err != nil {
		return err
	}
	if q.Kind == QuerySweepTimers {
		return cmp.Or(g.Share.validate(), validateDueTimers(d, g))
	}
	if q.Kind == QueryDueTimers {
		return validateDueTimers(d, g)
	}
	return nil
}

func (l Layout) readGroups(r engine.Reader, d *Declaration, q *Query) (a Answer, err error) {
	asked, at := q.Groups.Groups, &q.Groups.At
	a.Groups = &GroupAnswer{Groups: keygroup.Range{Lo: asked.Lo, Hi: min(asked.Hi, at.Range.Hi)}}
	page := newBudget(q.Limit, q.PageBytes)
	switch q.Kind {
	case QueryOwners:
		err = l.readOwners(r, d, q, page, a.Groups)
	case QueryDueTimers:
		err = l.readDueTimers(r, d, q, page, a.Groups)
	case QuerySpans:
		err = l.readSpans(r, d, q, page, &a)
	case QuerySweepTimers:
		err = l.sweepTimers(r, d, q, page, &a)
	case QueryChanges:
		err = l.readChanges(r, d, q, page, a.Groups)
	default:
		a.Timestamp = d.Expiry.EventTime(&d.TTL, at.ClockMs)
	}
	if err != nil {
		return Answer{}, err
	}
	a.Groups.Bytes = page.used
	a.Found = a.Timestamp != 0 || len(a.Groups.Owners)+len(a.Groups.Timers)+len(a.Groups.Changes)+len(a.Elements) > 0
	return a, nil
}

// ParseOwner reads a stored value of a job. The position aliases it.
func ParseOwner(value []byte) (owner.Record, error) {
	_, payload, err := engine.ParseHeader(value)
	if err != nil {
		return owner.Record{}, err
	}
	return owner.ParseRecord(payload)
}

// readOwners covers fewer key groups if the page is full.
func (l Layout) readOwners(r engine.Reader, d *Declaration, q *Query, page *budget, a *GroupAnswer) error {
	for g := a.Groups.Lo; g < a.Groups.Hi; g++ {
		value, found, err := r.Get(d.ID, l.GroupKey(g))
		switch {
		case err != nil:
			return err
		case !found:
			continue
		case !page.take(len(value)):
			a.Groups.Hi = g
			return nil
		}
		record, err := ParseOwner(value)
		if err != nil {
			return fmt.Errorf("key group %d of job %d: %w", g, d.ID, err)
		}
		if record.Incarnation != q.Groups.At.Incarnation {
			record.Worker = 0
		}
		a.Owners = append(a.Owners, GroupOwner{g, record})
	}
	return nil
}

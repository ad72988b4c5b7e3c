package metamorphic

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// reads compares a view of a shard with the model, in pages of limit items.
type reads struct {
	*Model
	view  *raftfsm.ReadView
	limit int
}

// check reads what a scan of keyed state does not show: a state of another kind, or a keyed state's changes.
func (r reads) check(d *state.Declaration) error {
	switch {
	case d.Kind == state.KindBranched:
		return r.checkBranches(d)
	case d.Kind == state.KindJob:
		return errors.Join(r.checkOwners(d), r.checkSpans(d))
	case d.Kind.IsTimers():
		return errors.Join(r.checkTimers(d), r.checkDueTimers(d))
	case len(r.feedsOf(d.ID)) > 0:
		return r.checkFeed(d)
	}
	return nil
}

func (r reads) scan(d *state.Declaration) (items []state.ScanItem, err error) {
	q := &state.ScanQuery{State: d.ID, Range: r.Init.Range, Limit: r.limit, Holders: d.Kind == state.KindBranched}
	for {
		var page []state.ScanItem
		page, q.Cursor, err = r.view.Scan(q)
		if items = append(items, page...); err != nil || q.Cursor == nil {
			return items, err
		}
	}
}

// readGroups passes each page of a query of key groups to take.
func (r reads) readGroups(d *state.Declaration, kind state.QueryKind, q state.GroupQuery,
	take func(state.Answer)) error {
	var cursor []byte
	for q.Groups = r.Init.Range; !q.Groups.Empty(); {
		a, err := r.view.Read(&state.Query{State: d.ID, Kind: kind, Group: q.Groups.Lo, Groups: &q,
			Cursor: cursor, Limit: r.limit})
		if err != nil {
			return err
		}
		take(a)
		q.Groups.Lo, cursor = a.Groups.Groups.Hi, a.Next
	}
	return nil
}

// same compares by the printed form, in which nil and empty slices are equal.
func same[T any](what string, got, want []T) error {
	if reflect.DeepEqual(got, want) || fmt.Sprint(got) == fmt.Sprint(want) {
		return nil
	}
	return fmt.Errorf("the %s are\n%+v\nthe model has\n%+v", what, got, want)
}

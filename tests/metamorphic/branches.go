package metamorphic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
)

type holderID struct {
	cellID
	isMark bool
	name   string
}

func (a holderID) Compare(b holderID) int {
	switch {
	case a.cellID != b.cellID:
		return a.cellID.Compare(b.cellID)
	case a.isMark == b.isMark:
		return cmp.Compare(a.name, b.name)
	case a.isMark:
		return 1
	}
	return -1
}

// holder is a branch or a mark with a full copy of its rows. So the model has no garbage, and sweeps do nothing to it.
type holder struct {
	state.Holder
	partition    cellID
	number, tree uint64
	rows         map[string][]byte
}

func (x *draft) callBranch(mu *state.Mutation) error {
	c, err := branch.ParseCall(mu.Value)
	if err != nil {
		return err
	}
	branchID, markID := holderID{cellOf(mu), c.Action == branch.Copy, c.Branch}, holderID{cellOf(mu), true, c.Mark}
	h, found := x.holders[branchID]
	switch a := c.Action; {
	case !found && (a == branch.Write || a == branch.Mark || a == branch.Copy):
		return base.ErrNotFound
	case found && h.Session != x.session && (a == branch.Write || a == branch.Mark || a == branch.Close):
		return base.ErrConflict
	case a == branch.Open:
		return x.openBranch(branchID, markID, c.Label)
	case a == branch.Write:
		x.holders[branchID] = h.with(mu.Entries)
	case a == branch.Mark && c.Number != h.Writes:
		return base.ErrPrecondition
	case a == branch.Mark, a == branch.Copy:
		h.Session, h.Incarnation = 0, 0
		return x.addHolder(markID, h, c.Label)
	case a == branch.Release:
		delete(x.holders, markID)
	case a == branch.Close, a == branch.Expire && c.Number == h.number:
		delete(x.holders, branchID)
	}
	return nil
}

func (x *draft) openBranch(id, from holderID, label string) error {
	h, found := x.holders[from]
	switch {
	case x.session == 0:
		return base.ErrInvalid
	case from.name == "":
		h = holder{partition: id.cellID, tree: x.Sequence, rows: map[string][]byte{}}
	case !found:
		return base.ErrNotFound
	}
	h.number, h.Holder = x.Sequence, state.Holder{Session: x.session, Incarnation: uint64(x.Init.Incarnation)}
	return x.addHolder(id, h, label)
}

func (x *draft) addHolder(id holderID, h holder, label string) error {
	if _, taken := x.holders[id]; taken {
		return base.ErrConflict
	}
	h.ID, h.IsMark, h.Label, h.CreatedMs = id.name, id.isMark, label, x.Clock
	x.holders[id] = h
	return nil
}

func (h holder) with(entries []state.Entry) holder {
	h.rows, h.Writes = maps.Clone(h.rows), h.Writes+uint64(len(entries))
	for _, e := range entries {
		if h.rows[string(e.UserKey)] = e.Value; e.Null {
			delete(h.rows, string(e.UserKey))
		}
	}
	return h
}

func describeHolder(partition cellID, h *state.Holder) string {
	return fmt.Sprintf("%q in %v: mark %t label %q created %d writes %d session %d incarnation %d\n",
		h.ID, partition, h.IsMark, h.Label, h.CreatedMs, h.Writes, h.Session, h.Incarnation)
}

func (r reads) checkBranches(d *state.Declaration) error {
	holders := sortedValues(r.holders, func(id holderID) bool { return id.state == d.ID })
	items, err := r.scan(d)
	var got, want []string
	for _, it := range items {
		partition := cellOf(&state.Mutation{State: d.ID, Group: it.Group, Key: it.Key, Namespace: it.Namespace})
		got = append(got, describeHolder(partition, it.Holder))
	}
	for _, h := range holders {
		want = append(want, describeHolder(h.partition, &h.Holder))
	}
	err = cmp.Or(err, same("branches and marks", got, want))
	for i := 0; err == nil && i < len(items); i++ {
		err = r.checkRows(items[i], holders[i])
	}
	return err
}

// checkRows reads a branch or a mark as a range, and then by each key that the generator writes.
func (r reads) checkRows(at state.ScanItem, h holder) error {
	q := &state.Query{State: h.partition.state, Kind: state.QueryBranchRange, Group: at.Group, Key: at.Key,
		Namespace: at.Namespace, Limit: r.limit, Branch: &state.BranchQuery{Branch: h.ID}}
	if h.IsMark {
		q.Branch = &state.BranchQuery{Mark: h.ID}
	}
	var got, want []state.Entry
	for _, key := range slices.Sorted(maps.Keys(h.rows)) {
		want = append(want, state.Entry{UserKey: []byte(key), Value: h.rows[key]})
	}
	for more := true; more; more = q.Branch.From != nil {
		a, err := r.view.Read(q)
		if err != nil {
			return err
		}
		got, q.Branch.From = append(got, a.Entries...), a.Next
	}
	q.Kind = state.QueryBranchGet
	for _, key := range userKeys {
		value, found := h.rows[key]
		q.Branch.Keys, want = append(q.Branch.Keys, []byte(key)), append(want, state.Entry{Value: value, Null: !found})
	}
	a, err := r.view.Read(q)
	return cmp.Or(err, same("rows of "+h.ID, append(got, a.Entries...), want))
}

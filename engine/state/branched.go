package state

import (
	"bytes"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
)

// Branched state as a kind of keyed state: a key and namespace name a partition, and package
// branch does the rest.

// BranchQuery is what QueryBranchGet and QueryBranchRange read.
type BranchQuery struct {
	// Exactly one of Branch and Mark is set.
	Branch, Mark string
	// Keys are those of QueryBranchGet.
	Keys [][]byte
	// From and End bound QueryBranchRange. End is exclusive; nil means no end.
	From, End []byte
	// Once says that the rows of a range are not needed again soon.
	Once bool
	// Incarnation is the shard's. A branch of another one is closed.
	Incarnation uint64
}

// Holder is an open branch or a mark of a partition.
type Holder = branch.Holder

const cursorHolders = 'H'

func (l Layout) partition(id engine.FamilyID, cell []byte) branch.Partition {
	width := keygroup.PrefixLen(l.M)
	return branch.Partition{Family: id, Group: cell[:width], Name: cell[width:]}
}

func validateBranchedDeclaration(d *Declaration) error {
	switch {
	case d.ValueType != keygroup.Bytes:
		return base.Invalid("value_type", "a branched state holds bytes")
	case d.TTL != (TTL{}):
		return base.Invalid("ttl_ms",
			"a branched state has no TTL, because it would change marks; delete expired keys on the branch")
	case d.Schema != "":
		return base.Invalid("schema", "a branched state has no schema")
	}
	return nil
}

func notForBranched(field string) error {
	return refuse(fmt.Errorf("%w: the state is branched", base.ErrWrongKind), field,
		"read it through a branch or a mark; keelctl mark list shows them")
}

func validateBranchCall(m *Mutation) error {
	call, err := branch.ParseCall(m.Value)
	switch {
	case err != nil:
		return err
	case call.Action != branch.Write && len(m.Entries) > 0:
		return base.Invalid("entries", "only a write to a branch has entries")
	}
	return validateEntries(&Declaration{UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes},
		&Mutation{Op: OpMapPut, Entries: m.Entries})
}

func (l Layout) applyBranchCall(tx *engine.Txn, cell []byte, m *Mutation, st Stamp) error {
	call, err := branch.ParseCall(m.Value)
	if err != nil {
		return err
	}
	rows := make([]branch.Row, len(m.Entries))
	for i := range m.Entries {
		e := &m.Entries[i]
		rows[i] = branch.Row{Key: e.UserKey, Value: e.Value, Absent: e.Null}
	}
	return l.partition(m.State, cell).Apply(tx, &call, rows,
		branch.Stamp{Sequence: st.Sequence, ClockMs: st.ClockMs, Session: st.Session, Incarnation: st.Incarnation})
}

// IsBranch reports whether the query reads a branched state.
func (k QueryKind) IsBranch() bool { return k == QueryBranchGet || k == QueryBranchRange }

func validateBranchQuery(d *Declaration, q *Query) error {
	const unused = "the query has no such field"
	b := q.Branch
	switch {
	case d.Kind != KindBranched && q.Kind.IsBranch():
		return refuse(fmt.Errorf("%w: a state of kind %s has no branches", base.ErrWrongKind, d.Kind), "kind", "")
	case d.Kind != KindBranched:
		return base.Invalid("branch", unused)
	case !q.Kind.IsBranch():
		return notForBranched("kind")
	case b == nil:
		return branch.CheckTarget("", "")
	case len(q.UserKey) > 0:
		return base.Invalid("user_key", "put the keys in branch.keys")
	case len(q.Cursor) > 0:
		return base.Invalid("cursor", "continue a range by passing next as branch.start")
	case q.Kind == QueryBranchRange && len(b.Keys) > 0:
		return base.Invalid("branch.keys", unused)
	case q.Kind == QueryBranchGet && (len(b.From) > 0 || b.End != nil):
		return base.Invalid("branch.start", unused)
	case len(b.Keys) > MaxPageItems:
		return tooLarge("branch.keys", len(b.Keys), MaxPageItems)
	case max(len(b.From), len(b.End)) > MaxUserKeyBytes+1: // the successor of the longest key
		return tooLarge("branch.start", max(len(b.From), len(b.End)), MaxUserKeyBytes+1)
	}
	for i, key := range b.Keys {
		if len(key) > MaxUserKeyBytes {
			return tooLarge(fmt.Sprintf("branch.keys[%d]", i), len(key), MaxUserKeyBytes)
		}
	}
	if err := branch.CheckTarget(b.Branch, b.Mark); err != nil {
		return err
	}
	return validatePage(q.Limit, q.PageBytes)
}

func (l Layout) readBranched(r engine.Reader, q *Query, cell []byte) (a Answer, err error) {
	b := q.Branch
	contents, err := l.partition(q.State, cell).Contents(r, b.Branch, b.Mark, b.Incarnation)
	if err != nil {
		return a, err
	}
	page := newBudget(q.Limit, q.PageBytes)
	take := func(row branch.Row) bool {
		if q.KeysOnly {
			row.Value = nil
		}
		if !page.take(len(row.Key) + len(row.Value)) {
			return false
		}
		a.Entries = append(a.Entries, Entry{UserKey: row.Key, Value: row.Value, Null: row.Absent})
		a.Found = a.Found || !row.Absent
		return true
	}
	if q.Kind == QueryBranchRange {
		contents.Once = b.Once
		a.Next, err = contents.Range(b.From, b.End, take)
		return a, err
	}
	page.limit = len(b.Keys)
	for _, key := range b.Keys {
		row, err := contents.Get(key)
		if err != nil || !take(row) {
			return a, err
		}
	}
	return a, nil
}

// WalkBranched calls visit for the branches, marks and trees of a branched state in a range of
// key groups, in order, until it returns false.
func (l Layout) WalkBranched(r engine.Reader, id engine.FamilyID, groups keygroup.Range,
	visit func(branch.Record) bool) error {
	return l.branchSpace(id, groups).Walk(r, visit)
}

func (l Layout) branchSpace(id engine.FamilyID, groups keygroup.Range) branch.Space {
	lo, hi := l.GroupBounds(groups)
	return branch.Space{Family: id, Lo: lo, Hi: hi, NameLen: func(b []byte) (int, error) {
		n, err := Layout{M: 1}.cellLen(append([]byte{0}, b...))
		return n - 1, err
	}}
}

// ParsePartition returns the key group, key and namespace of a partition.
func (l Layout) ParsePartition(p branch.Partition) (ParsedKey, error) {
	return l.ParseKey(KindValue, append(bytes.Clone(p.Group), p.Name...))
}

// BranchMutation returns the mutation that makes a call in a partition.
func (l Layout) BranchMutation(p branch.Partition, call branch.Call) (Mutation, error) {
	k, err := l.ParsePartition(p)
	return Mutation{State: p.Family, Op: OpBranch, Group: k.Group, Key: k.Key, Namespace: k.Namespace,
		Value: call.Append(nil)}, err
}

// scanHolders is Scan for a branched state.
func (l Layout) scanHolders(r engine.Reader, d *Declaration, q *ScanQuery) (items []ScanItem, next []byte, err error) {
	switch {
	case d.Kind != KindBranched:
		return nil, nil, refuse(fmt.Errorf("%w: a state of kind %s has no marks", base.ErrWrongKind, d.Kind),
			"holders", "name a branched state")
	case !q.Holders:
		return nil, nil, notForBranched("state")
	case q.KeysOnly:
		return nil, nil, base.Invalid("holders", "a scan of branches and marks has no filter but the namespace")
	}
	space := l.branchSpace(d.ID, q.Range)
	if len(q.Cursor) > 0 {
		place, err := cutCursor(q.Cursor, cursorHolders)
		if err != nil {
			return nil, nil, err
		}
		if bytes.Compare(place, space.Lo) < 0 || bytes.Compare(place, space.Hi) >= 0 {
			return nil, nil, badCursor()
		}
		space.Lo = after(place)
	}
	page := newBudget(q.Limit, q.PageBytes)
	var last []byte
	var failed error
	err = space.Walk(r, func(rec branch.Record) bool {
		if rec.Holder == nil {
			return true
		}
		var k ParsedKey
		k, failed = l.ParsePartition(rec.Partition)
		if failed != nil || q.Filter && !k.Namespace.equal(q.Namespace) {
			return failed == nil
		}
		if !page.take(len(rec.Key) + len(rec.Holder.Label)) {
			next = append([]byte{cursorVersion, cursorHolders}, last...)
			return false
		}
		items = append(items, ScanItem{Group: k.Group, Key: k.Key, Namespace: k.Namespace, Holder: rec.Holder})
		last = append(last[:0], rec.Key...)
		return true
	})
	if err == nil {
		err = failed
	}
	return items, next, err
}

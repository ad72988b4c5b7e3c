package nonkeyed

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Limits. Every node holds the total in memory, every checkpoint stores it, and a
// snapshot of the system group holds it twice during a rollback. MaxTotalBytes is the
// room that keyspaces share; room.go has what they get beside it.
const (
	MaxTotalBytes   = 16 << 20
	MaxKeyBytes     = 4 << 10
	MaxValueBytes   = 1 << 20
	MaxRequestBytes = 2 << 20
	MaxRequestItems = 10_000
	// MaxListBytes bounds the elements of one operator list over all subtasks.
	MaxListBytes   = 1 << 20
	MaxParallelism = 32768
)

// Op is what a Write does.
type Op string

// The operations.
const (
	// OpAdd puts and removes Entries, or appends Elements to a subtask's list.
	OpAdd Op = "add"
	// OpReplace is OpAdd after clearing the map, or the subtask's list.
	OpReplace Op = "replace"
	// OpRedistribute declares an operator list, or gives it another parallelism.
	OpRedistribute Op = "redistribute"
	// OpDrop removes a state with its declaration.
	OpDrop Op = "drop"
)

// Entry is an entry of a broadcast map, or its removal.
type Entry struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
	// Null is a present entry without a value.
	Null    bool `json:"null,omitempty"`
	Removed bool `json:"removed,omitempty"`
	// Revision is that of the entry's last write; answers only.
	Revision base.Revision `json:"-"`
}

// Write is one atomic change of one state.
type Write struct {
	// Session is 0 for a write that is not deduplicated. A session has one write open
	// at a time, and Sequence grows from 1.
	Session  base.SessionID `json:"session,omitempty"`
	Sequence uint64         `json:"sequence,omitempty"`
	State    Declaration    `json:"state"`
	Op       Op             `json:"op"`
	Entries  []Entry        `json:"entries,omitempty"`
	// Parallelism must be the list's, except for OpRedistribute, which sets it.
	Parallelism uint32   `json:"parallelism,omitempty"`
	Subtask     uint32   `json:"subtask,omitempty"`
	Elements    [][]byte `json:"elements,omitempty"`
	// Generation, if set, must be the list's, except for OpRedistribute.
	Generation *uint64 `json:"generation,omitempty"`
}

// Validate checks all that does not depend on the cluster's state.
func (w *Write) Validate() error {
	if err := w.State.validate(); err != nil {
		return err
	}
	isMap, hasItems := w.State.Kind == Broadcast, w.Op == OpAdd || w.Op == OpReplace
	switch items := len(w.Entries) + len(w.Elements); {
	case !hasItems && w.Op != OpDrop && (isMap || w.Op != OpRedistribute):
		return base.Invalid("op", fmt.Sprintf("%q is not an operation of %s state", w.Op, w.State.Kind))
	case isMap && len(w.Elements) > 0, !isMap && len(w.Entries) > 0, !hasItems && items > 0:
		return base.Invalid("entries", "only add and replace take items: entries for a broadcast map, elements for an operator list")
	case w.Session != 0 && w.Sequence == 0:
		return base.Invalid("sequence", "number a session's writes from 1")
	case !isMap && w.Op != OpDrop && (w.Parallelism < 1 || w.Parallelism > MaxParallelism):
		return base.Invalid("parallelism", fmt.Sprintf("use 1 to %d", MaxParallelism))
	case items > MaxRequestItems:
		return refusal(base.ErrTooLarge, "entries", "one write has at most %d, not %d; split it", MaxRequestItems, items)
	}
	return w.validateItems()
}

func (w *Write) validateItems() (err error) {
	total := 0
	check := func(field string, i int, t keygroup.Type, b []byte, limit int) {
		if total += len(b); err == nil {
			if bad := checkBytes(t, b, limit); bad != nil {
				bad.Field = fmt.Sprintf(field, i)
				err = bad
			}
		}
	}
	for i, e := range w.Entries {
		check("entries[%d].key", i, w.State.KeyType, e.Key, MaxKeyBytes)
		if !e.Null && !e.Removed {
			check("entries[%d].value", i, w.State.ValueType, e.Value, MaxValueBytes)
		} else if len(e.Value) > 0 {
			return base.Invalid(fmt.Sprintf("entries[%d].value", i), "a null or removed entry has no value; leave it out")
		}
	}
	for i, e := range w.Elements {
		check("elements[%d]", i, w.State.ValueType, e, MaxValueBytes)
	}
	if err == nil && total > MaxRequestBytes {
		return refusal(base.ErrTooLarge, "entries", "one write has at most %d bytes, not %d; split it", MaxRequestBytes, total)
	}
	return err
}

func checkBytes(t keygroup.Type, b []byte, limit int) *base.Error {
	if len(b) > limit {
		return &base.Error{Cause: base.ErrTooLarge, Ordinal: -1, Hint: fmt.Sprintf("at most %d bytes, not %d; keep large data in keyed state", limit, len(b))}
	}
	if err := keygroup.Validate(t, b); err != nil {
		return base.Invalid("", err.Error())
	}
	return nil
}

// Adds reports whether the write may make the state larger.
func (w *Write) Adds() bool {
	for _, e := range w.Entries {
		if !e.Removed {
			return true
		}
	}
	return len(w.Elements) > 0 || w.Op == OpRedistribute
}

// change collects the operations of a write, and what they add to the total.
type change struct {
	snap   *broadcast.Snapshot
	ops    []broadcast.Op
	growth int
	// sizes are those of the rows that the write has touched.
	sizes map[string]int
}

func (c *change) resize(key string, size int) {
	old, touched := c.sizes[key]
	if e := c.snap.Get(key); !touched && e != nil {
		old = rowBytes(key, e.Value)
	}
	c.sizes[key] = size
	c.growth += size - old
}

func (c *change) put(key string, value []byte) {
	c.resize(key, rowBytes(key, value))
	c.ops = append(c.ops, broadcast.Put(key, value))
}

func (c *change) remove(key string) {
	c.resize(key, 0)
	c.ops = append(c.ops, broadcast.Delete(key))
}

// clear must come before any put below the prefix.
func (c *change) clear(prefix string) {
	c.snap.Scan(prefix, "", func(key string, _ *broadcast.Entry) bool {
		c.resize(key, 0)
		return true
	})
	c.ops = append(c.ops, broadcast.DeletePrefix(prefix))
}

// Txn builds the transaction of a validated write. If the session has applied the
// write already, the transaction is empty and first is the revision that it made.
func (w *Write) Txn(v *meta.View) (txn broadcast.Txn, first base.Revision, err error) {
	if first, err := w.replayed(v); err != nil || first != 0 {
		return txn, first, err
	}
	c := &change{snap: v.Snapshot(), sizes: map[string]int{}}
	if err := w.plan(v, c); err != nil {
		return txn, 0, err
	}
	key := liveSpace(v).head()
	h, rev, err := load[head](c.snap, key)
	if err != nil {
		return txn, 0, err
	}
	if err := checkRoom(v, KeyspaceOf(w.State.Name), h.Bytes, c.growth); err != nil {
		return txn, 0, err
	}
	h.Bytes += c.growth
	txn = broadcast.Txn{Conditions: []broadcast.Condition{unchanged(key, rev), v.ClusterUnchanged()}, Then: append(c.ops, broadcast.Put(key, encode(h)))}
	if w.Session != 0 {
		txn.Then = append(txn.Then, broadcast.Put(numbered(sessionPrefix, uint64(w.Session)), encode(lastWrite{Sequence: w.Sequence})))
	}
	return txn, 0, nil
}

// replayed decides by the session's record (NK3), which outlives the session.
func (w *Write) replayed(v *meta.View) (base.Revision, error) {
	if w.Session == 0 {
		return 0, nil
	}
	if !v.SessionAlive(w.Session) {
		return 0, refusal(base.ErrSessionEnded, "session", "its lease ran out or the cluster was rolled back; write again in a new session")
	}
	last, rev, err := load[lastWrite](v.Snapshot(), numbered(sessionPrefix, uint64(w.Session)))
	switch {
	case err != nil || w.Sequence > last.Sequence:
		return 0, err
	case w.Sequence < last.Sequence:
		return 0, refusal(base.ErrSessionForgot, "sequence", "the session has gone on to write %d", last.Sequence)
	}
	return rev, nil
}

func (w *Write) plan(v *meta.View, c *change) error {
	prefix, declared, err := locate(v, w.State)
	switch {
	case err != nil:
		return err
	case w.Op == OpDrop:
		c.clear(prefix)
		return w.admitDrop(c, prefix+contentSuffix)
	case !declared && w.Adds():
		c.put(prefix+declarationSuffix, encode(w.State))
	}
	content := prefix + contentSuffix
	if w.State.Kind != Broadcast {
		return w.planList(v, c, content)
	}
	if w.Op == OpReplace {
		c.clear(content)
	}
	for _, e := range w.Entries {
		if key := content + string(e.Key); e.Removed {
			c.remove(key)
		} else {
			c.put(key, encodeValue(e))
		}
	}
	return nil
}

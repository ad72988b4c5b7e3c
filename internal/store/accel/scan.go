package accel

import (
	"bytes"

	"github.com/keelstate/keelstate/engine"
)

// scanChunk is how many changes a scan copies under the epoch's lock at a time.
const scanChunk = 32

type keyedChange struct {
	key []byte
	change
}

// iterator merges the changes of an epoch with a scan of the engine.
type iterator struct {
	view    view
	family  engine.FamilyID
	options engine.ScanOptions

	changes []keyedChange
	more    bool   // there may be changes that are not fetched, ...
	lo, hi  []byte // ... in this range

	stored  engine.Iterator
	hasNext bool // stored is on an entry
	advance bool // that entry is consumed

	emitted    int
	key, value []byte
	err        error
}

func (v *view) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	if v.closed.Load() {
		return engine.FailedIterator(errViewClosed)
	}
	it := &iterator{
		view: view{epoch: v.epoch, batch: v.batch}, family: f, options: o,
		lo: bytes.Clone(lo), hi: bytes.Clone(hi), advance: true,
	}
	if it.fetch(); len(it.changes) == 0 {
		return v.base.Scan(f, lo, hi, o)
	}
	if _, ok := v.epoch.pin(); !ok { // an iterator may outlive its view
		return engine.FailedIterator(errViewClosed)
	}
	if it.more {
		o.Limit = 0
	} else if o.Limit > 0 {
		o.Limit = max(o.Limit, o.Limit+len(it.changes)) // each may hide a stored key
	}
	it.stored = v.base.Scan(f, lo, hi, o)
	return it
}

// fetch copies the next changes and narrows the range to the rest.
func (it *iterator) fetch() {
	e := it.view.epoch
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tables[it.family]
	if t == nil {
		return
	}
	for _, c := range t.entries[t.ordered.Len():] {
		t.ordered.Set(c.key, c)
	}
	visit := func(key string, c *entry) bool {
		if it.hi != nil && key >= string(it.hi) {
			return it.options.Reverse // which starts at hi itself
		}
		if key < string(it.lo) {
			return false
		}
		if ch := t.changeAt(c, it.view.batch); ch.kind != 0 {
			it.changes = append(it.changes, keyedChange{[]byte(key), ch})
		}
		return len(it.changes) < scanChunk
	}
	switch {
	case !it.options.Reverse:
		t.ordered.Ascend(string(it.lo), visit)
	case it.hi != nil:
		t.ordered.Descend(string(it.hi), visit)
	default:
		t.ordered.Reverse(visit)
	}
	if it.more = len(it.changes) == scanChunk; !it.more {
		return
	}
	if last := clone(it.changes[scanChunk-1].key); it.options.Reverse {
		it.hi = last
	} else {
		it.lo = append(last, 0)
	}
}

func (it *iterator) Next() bool {
	for it.err == nil && !it.view.closed.Load() && (it.options.Limit <= 0 || it.emitted < it.options.Limit) {
		if it.advance {
			it.hasNext, it.advance = it.stored.Next(), false
			it.err = it.stored.Err()
		}
		if len(it.changes) == 0 && it.more {
			it.fetch()
		}
		if it.err != nil || !it.hasNext && len(it.changes) == 0 {
			break
		}
		if it.take() {
			it.emitted++
			return true
		}
	}
	it.key, it.value = nil, nil
	return false
}

// take consumes the next key and reports whether it has a value.
func (it *iterator) take() bool {
	order := it.order()
	it.value = nil
	if order >= 0 {
		it.key, it.value, it.advance = it.stored.Key(), it.stored.Value(), true
	}
	if order > 0 {
		return true
	}
	c := it.changes[0]
	it.key, it.changes = c.key, it.changes[1:]
	if !it.options.KeysOnly {
		it.value, it.err = c.over(it.value)
	}
	if c.kind == engine.OpDelete {
		it.view.epoch.passed.Add(1)
	}
	return c.kind != engine.OpDelete && it.err == nil
}

// order is negative if the next change comes before the next stored key.
func (it *iterator) order() int {
	switch {
	case !it.hasNext:
		return -1
	case len(it.changes) == 0:
		return 1
	case it.options.Reverse:
		return bytes.Compare(it.stored.Key(), it.changes[0].key)
	}
	return bytes.Compare(it.changes[0].key, it.stored.Key())
}

func (it *iterator) Key() []byte   { return it.key }
func (it *iterator) Value() []byte { return it.value }
func (it *iterator) Err() error    { return it.err }

func (it *iterator) Close() {
	it.key, it.value = nil, nil
	it.stored.Close()
	it.view.Close()
}

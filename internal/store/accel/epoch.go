package accel

import (
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/store/gaps"
)

// entryOverhead estimates the memory of an entry beyond its key and value.
const entryOverhead = 160

// version is the net effect of an epoch on one key, up to a batch.
type version struct {
	batch uint64
	kind  engine.OpKind // OpMerge: value is one operand over what the engine has
	value []byte
	older *version // kept for readers
}

type entry struct {
	key string
	version
}

// at returns the version that a reader of the given batch sees, or nil.
func (e *entry) at(batch uint64) *version {
	v := &e.version
	for v != nil && v.batch > batch {
		v = v.older
	}
	return v
}

// table is the part of an epoch in one family.
type table struct {
	family  *family
	byKey   map[string]*entry
	entries []*entry // in order of arrival
	// ordered indexes the first ordered.Len() entries. Scans extend it, so that
	// families that are never scanned do not pay for it.
	ordered btree.Map[string, *entry]
}

// epoch holds the batches since the last write-back.
type epoch struct {
	driver *Driver

	opening sync.Mutex // guards base
	base    engine.View

	mu      sync.Mutex
	tables  map[engine.FamilyID]*table
	batches uint64
	// refs counts readers, and the store while the epoch is pending.
	refs int
	// pinned is the newest batch that a reader has seen. Later versions change in place.
	pinned    uint64
	bytes     int64
	ops, keys int

	// passed counts the deletions that scans have walked over.
	passed atomic.Int64
}

// worn reports whether scans have spent more on the epoch's deletions than its write-back
// would cost. In the engine they can jump over them. The caller holds Store.writing.
func (e *epoch) worn() bool {
	const least, perKey = 1024, 8
	return e.passed.Load() > int64(least+perKey*e.keys)
}

// pin adds a reader of the newest batch. It fails if the epoch has been freed.
func (e *epoch) pin() (batch uint64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refs == 0 {
		return 0, false
	}
	e.refs++
	e.pinned = e.batches
	return e.batches, true
}

// snapshot opens the engine's view on first use. Releasing one lets RocksDB rewrite its
// bottommost files, which a follower would then have to upload again.
func (e *epoch) snapshot(below *gaps.Index) (_ engine.Reader, err error) {
	e.opening.Lock()
	defer e.opening.Unlock()
	if e.base == nil {
		e.base, err = below.NewView()
	}
	return e.base, err
}

func (e *epoch) closeSnapshot() {
	e.opening.Lock()
	defer e.opening.Unlock()
	if e.base != nil {
		e.base.Close()
	}
}

func (e *epoch) release() {
	e.mu.Lock()
	e.refs--
	last := e.refs == 0
	e.mu.Unlock()
	if last {
		e.closeSnapshot()
		e.driver.used.Add(-e.bytes)
	}
}

// add applies a batch that families.accept has passed, and returns the growth in bytes.
func (e *epoch) add(b *engine.Batch, fs families) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refs == 1 {
		e.pinned = 0
	}
	e.batches++
	e.ops += b.Len()
	before := e.bytes
	var t *table
	_ = b.Each(func(kind engine.OpKind, f engine.FamilyID, key, value []byte) error { // accept has parsed it
		if t == nil || t.family.id != f {
			if t = e.tables[f]; t == nil {
				t = &table{family: fs[f], byKey: map[string]*entry{}}
				e.tables[f] = t
			}
		}
		e.set(t, kind, key, value)
		return nil
	})
	return e.bytes - before
}

func (e *epoch) set(t *table, kind engine.OpKind, key, value []byte) {
	t.family.cached.Add(1)
	c := t.byKey[string(key)]
	if c == nil {
		c = &entry{key: string(key), version: version{batch: e.batches, kind: kind, value: clone(value)}}
		t.byKey[c.key], t.entries = c, append(t.entries, c)
		e.keys++
		e.bytes += int64(entryOverhead + len(key) + len(value))
		return
	}
	t.family.coalesced.Add(1)
	previous := c.value
	if c.batch <= e.pinned {
		kept := c.version
		c.older, c.value = &kept, nil
		e.bytes += entryOverhead
	}
	held := cap(c.value)
	if held < len(value) {
		c.value = make([]byte, 0, len(value))
	}
	switch {
	case kind != engine.OpMerge:
		c.kind, c.value = kind, append(c.value[:0], value...)
	case c.kind == engine.OpDelete:
		c.kind, c.value = engine.OpPut, append(c.value[:0], value...)
	default:
		c.value = engine.FoldInto(c.value, t.family.options.Merge, previous, value)
	}
	c.batch = e.batches
	e.bytes += int64(cap(c.value) - held)
}

// pack returns the net effect of the epoch. The caller holds Store.writing.
func (e *epoch) pack() *engine.Batch {
	var b engine.Batch
	b.Grow(e.keys, int(e.bytes)-e.keys*entryOverhead)
	for f, t := range e.tables {
		for _, c := range t.entries {
			switch c.kind {
			case engine.OpPut:
				b.Put(f, []byte(c.key), c.value)
			case engine.OpMerge:
				b.Merge(f, []byte(c.key), c.value)
			default:
				b.Delete(f, []byte(c.key))
			}
		}
	}
	return &b
}

// clone never returns nil, because an empty value is not an absent one.
func clone(b []byte) []byte { return append(make([]byte, 0, len(b)), b...) }

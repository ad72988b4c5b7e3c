package main

import (
	"encoding/binary"
	"errors"
	"iter"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/rocks"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/tuning"
	"github.com/keelstate/keelstate/keygroup"
)

// backend is one store behind the state calls of a shard. Each update is its own write, as
// in Flink, so that only the state cache can coalesce them. The first error is kept in err.
type backend struct {
	setup    setup
	driver   engine.Driver
	store    *accel.Store
	layout   state.Layout
	tx       *engine.Txn
	options  []engine.FamilyOptions // by id
	sequence uint64
	err      error
}

// openBackend takes the state cache out of the memory, so that every setup has the same.
func openBackend(dir string, s setup, memory int64) (*backend, error) {
	var cache int64
	if s.switches.Cache != tuning.Off {
		cache = memory / 9 // a node's proportion
	}
	below, err := rocks.NewDriver(rocks.Options{MemoryBytes: memory - cache, FlinkDefaults: !s.ownOptions})
	if err != nil {
		return nil, err
	}
	store, err := accel.NewDriver(below, cache).Open(dir)
	if err != nil {
		return nil, errors.Join(err, below.Close())
	}
	b := &backend{setup: s, driver: below, store: store.(*accel.Store), layout: state.Layout{M: 128}, options: make([]engine.FamilyOptions, 1)}
	b.tx = engine.NewTxn(store, func(id engine.FamilyID) engine.MergeKind { return b.options[id].Merge })
	return b, nil
}

func (b *backend) close() error { return errors.Join(b.err, b.store.Close(), b.driver.Close()) }

func (b *backend) check(err error) {
	if b.err == nil {
		b.err = err
	}
}

// pace says after how many events the store does what a node does by the clock. Counting
// events gives every setup the same steps at the same places, however fast it runs.
type pace struct{ adapt, checkpoint int }

// each yields the events. Without the flush of a checkpoint, a small state would never get
// the next memtable, which is the first that a policy's choice applies to.
func (b *backend) each(events []event, every pace) iter.Seq[*event] {
	return func(yield func(*event) bool) {
		for done := 1; done <= len(events) && b.err == nil && yield(&events[done-1]); done++ {
			if done%every.adapt == 0 {
				b.check(b.store.Adapt())
			}
			if done%every.checkpoint == 0 {
				b.check(b.store.Flush())
			}
		}
	}
}

// switches turns merging off only where a node allows it. A store with that switch off copies
// every batch, which would slow the baseline of queries that merge nothing.
func (b *backend) switches(id engine.FamilyID) tuning.Switches {
	s := b.setup.switches
	if b.options[id].Merge == engine.MergeNone {
		s.Merge = auto
	}
	return s
}

// handle is a state with integer keys.
type handle struct {
	*backend
	d *state.Declaration
}

func (b *backend) values() handle {
	return b.declare(state.Declaration{Kind: state.KindValue, ValueType: keygroup.Bytes})
}

func (b *backend) maps() handle {
	return b.declare(state.Declaration{Kind: state.KindMap, UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes})
}

func (b *backend) reducing(function string) handle {
	return b.declare(state.Declaration{Kind: state.KindReducing, ValueType: keygroup.Int64, Function: function})
}

func (b *backend) declare(d state.Declaration) handle {
	d.ID, d.KeyType, d.CodecVersion = engine.FamilyID(len(b.options)), keygroup.Int64, 1
	b.options = append(b.options, b.layout.FamilyOptions(&d))
	b.check(b.store.EnsureFamily(d.ID, b.options[d.ID]))
	b.check(b.store.Configure(b.switches))
	// The memtable switch holds from the next memtable on.
	var first engine.Batch
	first.Delete(d.ID, []byte{0})
	b.check(errors.Join(b.store.Write(&first), b.store.Flush()))
	return handle{b, &d}
}

// encodeInt is the canonical encoding of an int64.
func encodeInt(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)^1<<63) }

// decodeInt reads an absent value as 0.
func decodeInt(b []byte) int64 {
	if b == nil {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63)
}

func (h handle) locate(key int64) ([]byte, keygroup.Group) {
	encoded := encodeInt(key)
	g, err := keygroup.GroupOfKey(keygroup.Int64, encoded, h.layout.M)
	h.check(err)
	return encoded, g
}

// stage adds a mutation to the next write.
func (h handle) stage(key int64, m state.Mutation) {
	m.State = h.d.ID
	m.Key, m.Group = h.locate(key)
	h.sequence++
	h.check(h.layout.Apply(h.tx, h.d, &m, state.Stamp{Sequence: h.sequence}))
}

func (b *backend) commit() {
	b.check(b.store.Write(b.tx.Batch()))
	b.tx.Reset(b.store)
}

func (h handle) write(key int64, m state.Mutation) {
	h.stage(key, m)
	h.commit()
}

func (h handle) read(key int64, q state.Query) state.Answer {
	q.State = h.d.ID
	q.Key, q.Group = h.locate(key)
	a, err := h.layout.Read(h.store, h.d, &q)
	h.check(err)
	return a
}

func (h handle) get(key int64) []byte { return h.entry(key, nil) }
func (h handle) clear(key int64)      { h.write(key, state.Mutation{Op: state.OpClear}) }

func (h handle) entry(key int64, userKey []byte) []byte {
	return h.read(key, state.Query{Kind: state.QueryGet, UserKey: userKey}).Value
}

func (h handle) set(key int64, value []byte) {
	h.write(key, state.Mutation{Op: state.OpValuePut, Value: value})
}

func (h handle) add(key, n int64) {
	h.write(key, state.Mutation{Op: state.OpAdd, Elements: [][]byte{encodeInt(n)}})
}

func (h handle) put(key int64, userKey, value []byte) {
	h.write(key, state.Mutation{Op: state.OpMapPut, Entries: []state.Entry{{UserKey: userKey, Value: value}}})
}

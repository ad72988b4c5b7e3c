package branch

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
)

// bench is one partition in a store. Calls share a batch until commit.
type bench struct {
	Partition
	t     testing.TB
	store engine.Store
	tx    *engine.Txn
	stamp Stamp
}

func newBench(t testing.TB) *bench {
	store, err := mem.NewDriver().Open(filepath.Join(t.TempDir(), "store"))
	if err == nil {
		err = store.EnsureFamily(7, engine.FamilyOptions{GroupWidth: 1})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return &bench{Partition: Partition{Family: 7, Group: []byte{3}, Name: []byte("p\x00\x01\x01")}, t: t, store: store,
		tx: engine.NewTxn(store, func(engine.FamilyID) engine.MergeKind { return engine.MergeNone }), stamp: Stamp{Session: 1, ClockMs: 1000}}
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// try sends a call through its encoding, as the log does.
func (b *bench) try(c Call, rows ...Row) error {
	parsed, err := ParseCall(c.Append(nil))
	if err != nil {
		return err
	}
	b.stamp.Sequence++
	before := b.tx.Mark()
	if err = b.Apply(b.tx, &parsed, rows, b.stamp); err != nil {
		b.tx.Rollback(before)
	}
	return err
}

func (b *bench) do(c Call, rows ...Row) {
	b.t.Helper()
	b.must(b.try(c, rows...))
}

func (b *bench) commit() {
	b.must(b.store.Write(b.tx.Batch()))
	b.tx.Reset(b.store)
}

func (b *bench) open(branch, from string) { b.do(Call{Action: Open, Branch: branch, Mark: from}) }
func (b *bench) release(mark string)      { b.do(Call{Action: Release, Mark: mark}) }
func (b *bench) close(branch string)      { b.do(Call{Action: Close, Branch: branch}) }

func (b *bench) write(branch string, rows ...Row) { b.do(Call{Action: Write, Branch: branch}, rows...) }

func (b *bench) mark(branch, mark string) {
	h, err := b.holder(b.tx, false, branch)
	b.must(err)
	b.do(Call{Action: Mark, Branch: branch, Mark: mark, Number: h.Writes})
}

func put(key, value string) Row { return Row{Key: []byte(key), Value: []byte(value)} }
func del(key string) Row        { return Row{Key: []byte(key), Absent: true} }

func (b *bench) records() (holders []*Holder, trees []*Backlog) {
	space := Space{Family: b.Family, Lo: []byte{0}, Hi: []byte{128}, NameLen: func([]byte) (int, error) { return len(b.Name), nil }}
	b.must(space.Walk(b.tx, func(r Record) bool {
		if r.Holder != nil {
			holders = append(holders, r.Holder)
		} else {
			trees = append(trees, r.Tree)
		}
		return true
	}))
	return holders, trees
}

// sweepWhile does what a leader does.
func (b *bench) sweepWhile(wanted func(*Backlog) bool) {
	for again := true; again; {
		_, trees := b.records()
		again = false
		for _, t := range trees {
			if wanted(t) {
				b.do(t.SweepCall(64 << 10))
				again = true
			}
		}
	}
}

func (b *bench) prepare() {
	_, trees := b.records()
	for _, t := range trees {
		b.do(t.PrepareCall())
	}
}

func (b *bench) plan(tree uint64, limits PlanLimits) Call {
	c, _, err := b.PlanSweep(b.tx, tree, limits)
	b.must(err)
	return c
}

func pending(b *Backlog) bool { return b.Pending }
func due(b *Backlog) bool     { return b.Due }

// stored counts the rows in the engine, by tree and key.
func (b *bench) stored() (byKey map[string]int, rows, size int) {
	byKey = map[string]int{}
	it := b.tx.Scan(b.Family, []byte{b.Group[0], tagRows}, nil, engine.ScanOptions{})
	defer it.Close()
	for ; it.Next(); rows++ {
		byKey[string(it.Key()[:len(it.Key())-versionBytes])]++
		size += len(it.Key()) + len(it.Value())
	}
	b.must(it.Err())
	return byKey, rows, size
}

// list reads a range in pages of so many rows.
func (b *bench) list(c *Contents, from, end []byte, page int) (out []string) {
	for {
		taken := 0
		next, err := c.Range(from, end, func(r Row) bool {
			if taken++; taken <= page {
				out = append(out, fmt.Sprintf("%q=%q", r.Key, r.Value))
			}
			return taken <= page
		})
		b.must(err)
		if from = next; next == nil {
			return out
		}
	}
}

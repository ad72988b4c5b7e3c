package gaps

import (
	"fmt"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// How many deleted rows make a gap worth knowing. One between two keys of a scan costs a
// seek, and one that is known already only grows.
const (
	edgeRows  = 32
	innerRows = 512
	growRows  = 16
)

// Skipper is an iterator that counts the deleted and overwritten rows that it walks over.
type Skipper interface {
	// Skipped returns those right before the current position, and those among the entries
	// that were fetched ahead of it.
	Skipped() (behind, ahead int)
}

// view is a view of the store with the gaps of its instant.
type view struct {
	engine.View
	index *Index
	gaps  *tree
	seen  uint64
	// refs counts the view itself and the iterators that may have to seek again.
	refs   atomic.Int32
	closed atomic.Bool
}

// NewView implements Store.
func (x *Index) NewView() (engine.View, error) {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		p := x.published.Load()
		below, err := x.Store.NewView()
		if err != nil {
			return nil, err
		}
		v := &view{View: below, index: x, seen: p.done}
		v.refs.Store(1)
		if x.published.Load().begun == p.begun { // GP2
			v.gaps = p.gaps
			return v, nil
		}
		if attempt == attempts {
			return v, nil
		}
		below.Close()
	}
}

// Scan implements engine.Reader.
func (x *Index) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	p := x.published.Load()
	if o.Reverse {
		return x.Store.Scan(f, lo, hi, o)
	}
	if !crosses(p.gaps, f, lo, hi) {
		return newIterator(x, p.done, f, lo, hi, o).begin(x.Store)
	}
	v, err := x.NewView() // the parts between the gaps must be of one instant
	if err != nil {
		return engine.FailedIterator(err)
	}
	defer v.Close()
	return v.Scan(f, lo, hi, o)
}

func crosses(t *tree, f engine.FamilyID, lo, hi []byte) bool {
	g, ok := firstAfter(t, at(f, lo))
	return ok && g.lo.before(upTo(f, hi)) && at(f, lo).before(upTo(f, hi))
}

func (v *view) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	if v.closed.Load() {
		return engine.FailedIterator(fmt.Errorf("scanning view: %w", base.ErrClosed))
	}
	if o.Reverse {
		return v.View.Scan(f, lo, hi, o)
	}
	it := newIterator(v.index, v.seen, f, lo, hi, o)
	if crosses(v.gaps, f, lo, hi) {
		v.refs.Add(1)
		it.view = v
	}
	return it.begin(v.View)
}

func (v *view) Close() {
	if !v.closed.Swap(true) {
		v.release()
	}
}

func (v *view) release() {
	if v.refs.Add(-1) == 0 {
		v.View.Close()
	}
}

// iterator scans the parts of a range that lie between gaps, and looks for new ones.
type iterator struct {
	engine.Iterator // of the current part

	index   *Index
	view    *view // nil if the range has no gaps
	seen    uint64
	family  engine.FamilyID
	options engine.ScanOptions
	// rest is where the current part ends, and end where the scan does.
	rest, end place

	// last is the key that was returned last, or at first the lower bound. Since then the
	// scan has walked over so many rows and jumped over so many gaps.
	last         []byte
	rows, jumped int
	emitted      int
	over         bool
}

func newIterator(x *Index, seen uint64, f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) *iterator {
	bounds := append(append(make([]byte, 0, len(hi)+2*len(lo)+16), hi...), lo...)
	it := &iterator{index: x, seen: seen, family: f, options: o, last: bounds[len(hi):], end: upTo(f, nil)}
	if hi != nil {
		it.end = at(f, bounds[:len(hi):len(hi)])
	}
	it.rest = at(f, it.last)
	return it
}

// begin opens the next part, which may be empty.
func (it *iterator) begin(r engine.Reader) *iterator {
	from := it.rest
	it.rest = it.end
	for it.view != nil && from.before(it.end) {
		g, ok := firstAfter(it.view.gaps, from)
		if !ok || !g.lo.before(it.end) {
			break
		}
		if from.before(g.lo) {
			it.rest = g.lo
			break
		}
		from = g.hi
		it.jumped++
	}
	lo, hi, o := from.key, it.rest.key, it.options
	if from.family != uint64(it.family) {
		lo, hi = []byte{}, []byte{}
	}
	if o.Limit > 0 {
		o.Limit -= it.emitted
	}
	it.Iterator = r.Scan(it.family, lo, hi, o)
	return it
}

func (it *iterator) skipped() (behind, ahead int) {
	if s, ok := it.Iterator.(Skipper); ok {
		return s.Skipped()
	}
	return 0, 0
}

func (it *iterator) Next() bool {
	for {
		found := it.Iterator.Next()
		if it.over || !found && (it.Err() != nil || it.options.Limit > 0 && it.emitted == it.options.Limit) {
			return false
		}
		behind, _ := it.skipped()
		it.rows += behind
		switch {
		case found:
			it.arrive(at(it.family, it.Key()), false)
			it.last = append(it.last[:0], it.Key()...)
			it.emitted++
			return true
		case !it.rest.before(it.end):
			it.arrive(it.end, true)
			it.over = true
			return false
		}
		it.Iterator.Close()
		it.begin(it.view.View)
	}
}

// arrive ends a stretch without keys, and publishes it if it was costly.
func (it *iterator) arrive(p place, tail bool) {
	head, worth := it.emitted == 0, innerRows
	switch {
	case it.jumped > 1:
		worth = 0
	case it.jumped == 1:
		worth = growRows
	case head || tail:
		worth = edgeRows
	}
	if it.rows >= worth {
		lo := at(it.family, it.last).clone()
		if !head {
			lo = lo.next()
		}
		it.index.learn(gap{lo: lo, hi: p.clone(), head: head, tail: tail}, it.seen)
	}
	it.rows, it.jumped = 0, 0
}

func (it *iterator) Close() {
	// The engine has paid for what it fetched ahead, and would do so at every scan.
	for _, ahead := it.skipped(); ahead >= edgeRows && it.Next(); _, ahead = it.skipped() {
	}
	it.over = true
	it.Iterator.Close()
	if it.view != nil {
		it.view.release()
		it.view = nil
	}
}

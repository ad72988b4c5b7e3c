package gaps

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

// rows has the keys of each family, and whether each is live or a tombstone.
type rows [2]map[string]bool

// lsm is a store that never compacts.
type lsm struct {
	engine.Reader
	mu      sync.Mutex
	rows    rows
	visited atomic.Int64
	views   atomic.Int64
}

func newLSM() *lsm { return &lsm{rows: rows{{}, {}}} }

func (s *lsm) write(b *engine.Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := rows{maps.Clone(s.rows[0]), maps.Clone(s.rows[1])}
	err := b.Each(func(kind engine.OpKind, f engine.FamilyID, key, end []byte) error {
		if kind != engine.OpDeleteRange {
			next[f][string(key)] = kind != engine.OpDelete
			return nil
		}
		for k := range next[f] {
			next[f][k] = next[f][k] && (k < string(key) || k >= string(end))
		}
		return nil
	})
	s.rows = next
	return err
}

func (s *lsm) instant() lsmView {
	s.mu.Lock()
	defer s.mu.Unlock()
	return lsmView{of: s, rows: s.rows}
}

func (s *lsm) NewView() (engine.View, error) {
	s.views.Add(1)
	return s.instant(), nil
}

func (s *lsm) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	return s.instant().Scan(f, lo, hi, o)
}

type lsmView struct {
	engine.Reader
	of   *lsm
	rows rows
}

func (v lsmView) Close() { v.of.views.Add(-1) }

func (v lsmView) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	it := &lsmIterator{of: v.of, live: v.rows[f], left: o.Limit}
	for k := range it.live {
		if k >= string(lo) && (hi == nil || k < string(hi)) {
			it.keys = append(it.keys, k)
		}
	}
	slices.Sort(it.keys)
	if o.Limit == 0 {
		it.left = len(it.keys) + 1
	}
	return it
}

type lsmIterator struct {
	engine.Iterator
	of           *lsm
	live         map[string]bool
	keys         []string
	key          string
	left, behind int
}

// weight lets a few tombstones stand for many.
const weight = 200

func (it *lsmIterator) Next() bool {
	for it.behind = 0; it.left > 0 && len(it.keys) > 0; it.behind += weight {
		it.of.visited.Add(1)
		if it.key, it.keys = it.keys[0], it.keys[1:]; it.live[it.key] {
			it.left--
			return true
		}
	}
	return false
}

func (it *lsmIterator) Skipped() (behind, ahead int) { return it.behind, 0 }
func (it *lsmIterator) Key() []byte                  { return []byte(it.key) }
func (it *lsmIterator) Err() error                   { return nil }
func (it *lsmIterator) Close()                       {}

func drain(it engine.Iterator) (keys []string) {
	defer it.Close()
	for it.Next() {
		keys = append(keys, string(it.Key()))
	}
	return keys
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// randomKey gives the empty key too, and keys that differ by a trailing zero byte.
func randomKey(r *rand.Rand) []byte {
	return []byte{byte(r.IntN(24)), byte(r.IntN(2))}[:min(r.IntN(12), 2)]
}

func randomBatch(r *rand.Rand) *engine.Batch {
	var b engine.Batch
	for range 1 + r.IntN(4) {
		switch f, n := engine.FamilyID(r.IntN(2)), r.IntN(20); {
		case n == 0:
			b.DeleteRange(f, randomKey(r), randomKey(r))
		case n < 5:
			b.Put(f, randomKey(r), nil)
		case n < 7:
			b.Merge(f, randomKey(r), nil)
		default:
			b.Delete(f, randomKey(r))
		}
	}
	return &b
}

func TestScansAgreeWithTheStore(t *testing.T) {
	type pair struct {
		got  engine.View
		want lsmView
	}
	for seed := range uint64(60) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newLSM()
		x := New(s)
		var open []pair
		compare := func(got, want engine.Reader, meanwhile func()) {
			f, lo, hi, o := engine.FamilyID(r.IntN(2)), randomKey(r), randomKey(r), engine.ScanOptions{Limit: r.IntN(4)}
			if r.IntN(2) == 0 {
				hi = nil
			}
			it, expected := got.Scan(f, lo, hi, o), drain(want.Scan(f, lo, hi, o))
			meanwhile()
			if keys := drain(it); !slices.Equal(keys, expected) {
				t.Fatalf("seed %d: scan of %d [%q, %q) %+v: %q, want %q", seed, f, lo, hi, o, keys, expected)
			}
		}
		read := func() {
			v, err := x.NewView()
			must(t, err)
			if open = append(open, pair{v, s.instant()}); len(open) > 4 {
				compare(open[0].got, open[0].want, open[0].got.Close)
				open = open[1:]
			}
			p := open[r.IntN(len(open))]
			compare(p.got, p.want, func() {})
			compare(x, s, func() {})
		}
		write := func() {
			must(t, x.Write(randomBatch(r), func(b *engine.Batch) error {
				read()
				defer read()
				return s.write(b)
			}))
		}
		for range 150 {
			compare(x, s, write)
			read()
			if r.IntN(100) == 0 {
				must(t, x.Replace(func() error { return s.write(randomBatch(r)) }))
			}
		}
		for _, p := range open {
			p.got.Close()
		}
		if s.views.Load() != 0 || x.gaps.added == 0 && x.published.Load().gaps == nil {
			t.Fatalf("seed %d: %d views are open, %d gaps were found", seed, s.views.Load(), x.gaps.added)
		}
	}
}

func numbered(n int) []byte { return fmt.Appendf(nil, "%06d", n) }

// step moves a queue of one entry on.
func step(x *Index, s *lsm, n int) error {
	var b engine.Batch
	b.Put(1, numbered(n), nil)
	b.Delete(1, numbered(n-1))
	return x.Write(&b, s.write)
}

func TestScanThatIsAlwaysOvertakenByAWriteStillLearns(t *testing.T) {
	s := newLSM()
	x := New(s)
	for n := 1; n < 300; n++ {
		before := s.visited.Load()
		it := x.Scan(1, nil, nil, engine.ScanOptions{})
		must(t, step(x, s, n))
		drain(it)
		if visited := s.visited.Load() - before; visited > 6 {
			t.Fatalf("scan %d visited %d rows", n, visited)
		}
	}
}

func TestConcurrentScansAlwaysFindTheOneEntry(t *testing.T) {
	s := newLSM()
	x := New(s)
	must(t, step(x, s, 1))
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for !done.Load() {
				if keys := drain(x.Scan(1, nil, nil, engine.ScanOptions{})); len(keys) != 1 {
					t.Errorf("the queue holds %q", keys)
					return
				}
			}
		})
	}
	for n := 2; n < 1000; n++ {
		must(t, step(x, s, n))
	}
	done.Store(true)
	readers.Wait()
}

func TestGapsStayWithinTheirBudget(t *testing.T) {
	x := New(newLSM())
	for n := range 5000 {
		var b engine.Batch
		b.DeleteRange(1, numbered(2*n), append(numbered(2*n), bytes.Repeat([]byte{1}, n%300)...))
		must(t, x.Write(&b, func(*engine.Batch) error { return nil }))
	}
	held := 0
	for _, g := range x.published.Load().gaps.Items() {
		held += g.bytes()
	}
	if held > maxBytes || held < maxBytes/2 {
		t.Errorf("%d bytes of gaps", held)
	}
}

func TestARangeThatIsFilledAgainLosesItsGaps(t *testing.T) {
	s := newLSM()
	x := New(s)
	var b engine.Batch
	b.DeleteRange(1, numbered(0), numbered(1000))
	for _, n := range rand.New(rand.NewPCG(1, 1)).Perm(1000) {
		b.Put(1, numbered(n), nil)
	}
	must(t, x.Write(&b, s.write))
	if n := x.gaps.tree.Len(); n > 1<<maxCuts+2 {
		t.Errorf("a scan would seek %d times", n)
	}
}

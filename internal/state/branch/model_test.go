package branch

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

// The keys are prefixes of each other, and have the bytes that engine keys escape or end with.
var modelKeys = []string{"", "\x00", "\x00\x00", "\x00\x01", "\x00\xff", "a", "a\x00", "a\x00\x01b", "\xff", "\xff\xff"}

// fullCopy is what a branch or a mark must hold.
type fullCopy struct {
	branch, mark string
	rows         map[string]string
	writes       uint64
}

type history struct {
	*bench
	random     *rand.Rand
	live, gone []*fullCopy
	plans      []Call // made earlier; nil if the leader makes none
}

func (h *history) step(n int) {
	id := fmt.Sprint("h", n)
	if len(h.live) == 0 || h.random.IntN(100) == 0 {
		h.open(id, "")
		if h.plans != nil {
			h.prepare()
		}
		h.live = append(h.live, &fullCopy{branch: id, rows: map[string]string{}})
		return
	}
	i := h.random.IntN(len(h.live))
	switch c, op := h.live[i], h.random.IntN(20); {
	case len(h.live) > 7:
		h.drop(i)
	case op < 8 && c.branch != "":
		h.change(c, id)
	case op < 12 && c.branch != "":
		h.do(Call{Action: Mark, Branch: c.branch, Mark: id, Number: c.writes})
		h.live = append(h.live, &fullCopy{mark: id, rows: maps.Clone(c.rows)})
	case op == 6 || op == 7:
		h.do(Call{Action: Copy, Branch: c.mark, Mark: id})
		h.live = append(h.live, &fullCopy{mark: id, rows: c.rows})
	case op < 6:
		h.open(id, c.mark)
		h.live = append(h.live, &fullCopy{branch: id, rows: maps.Clone(c.rows)})
	case op >= 16 && len(h.live) > 1+h.random.IntN(6):
		h.drop(i)
	case op == 15:
		h.commit()
	case h.plans != nil && h.random.IntN(8) > 0:
		h.planOrCollect()
	default: // a part of a sweep, so that other calls come in between
		_, trees := h.records()
		h.do(trees[h.random.IntN(len(trees))].SweepCall(h.random.Uint64N(400)))
	}
}

// planOrCollect applies plans late, out of order and more than once.
func (h *history) planOrCollect() {
	if n := len(h.plans); n > 0 && h.random.IntN(2) == 0 {
		h.do(h.plans[n-1])
		h.do(h.plans[h.random.IntN(n)])
		return
	}
	_, trees := h.records()
	limits := PlanLimits{Budget: h.random.Uint64N(1000), Bytes: h.random.IntN(300)}
	h.plans = append(h.plans, h.plan(trees[h.random.IntN(len(trees))].Tree, limits))
}

func (h *history) change(c *fullCopy, value string) {
	rows := make([]Row, 1+h.random.IntN(3))
	for i := range rows {
		key := modelKeys[h.random.IntN(len(modelKeys))]
		if h.random.IntN(3) == 0 {
			rows[i] = del(key)
			delete(c.rows, key)
			continue
		}
		c.rows[key] = value[:len(value)*min(1, h.random.IntN(8))]
		rows[i] = put(key, c.rows[key])
	}
	c.writes += uint64(len(rows))
	h.write(c.branch, rows...)
}

func (h *history) drop(i int) {
	if c := h.live[i]; c.mark != "" {
		h.release(c.mark)
	} else {
		h.close(c.branch)
	}
	h.gone = append(h.gone, h.live[i])
	h.live = slices.Delete(h.live, i, i+1)
}

func (h *history) compare(c *fullCopy) {
	contents, err := h.Contents(h.tx, c.branch, c.mark, 0)
	h.must(err)
	from, end := modelKeys[h.random.IntN(3)], modelKeys[h.random.IntN(len(modelKeys))]
	var all, part []string
	for _, key := range modelKeys {
		row, err := contents.Get([]byte(key))
		h.must(err)
		value, present := c.rows[key]
		if row.Absent == present || string(row.Value) != value {
			h.t.Fatalf("%s%s has %+v under %q, not %q (%v)", c.branch, c.mark, row, key, value, present)
		}
		if present {
			all = append(all, fmt.Sprintf("%q=%q", key, value))
			if key >= from && key < end {
				part = append(part, all[len(all)-1])
			}
		}
	}
	if got := h.list(contents, nil, nil, 100); !slices.Equal(got, all) {
		h.t.Fatalf("%s%s lists %v, not %v", c.branch, c.mark, got, all)
	}
	if got := h.list(contents, []byte(from), []byte(end), 1+h.random.IntN(3)); !slices.Equal(got, part) {
		h.t.Fatalf("%s%s lists %v in [%q, %q), not %v", c.branch, c.mark, got, from, end, part)
	}
}

func (h *history) check() {
	for _, c := range h.live {
		h.compare(c)
	}
	if len(h.gone) > 0 {
		c := h.gone[h.random.IntN(len(h.gone))]
		if _, err := h.Contents(h.tx, c.branch, c.mark, 0); !errors.Is(err, base.ErrNotFound) {
			h.t.Fatalf("%s%s is gone, and reading it gives %v", c.branch, c.mark, err)
		}
	}
}

// settle sweeps what is pending, and checks that this leaves nothing for a further sweep.
func (h *history) settle() {
	h.sweepWhile(pending)
	byKey, rows, _ := h.stored()
	for key, n := range byKey {
		if n > len(h.live) {
			h.t.Fatalf("%q has %d rows for %d holders", key, n, len(h.live))
		}
	}
	_, trees := h.records()
	for _, t := range trees {
		h.do(t.SweepCall(1 << 30))
	}
	if _, left, _ := h.stored(); left != rows {
		h.t.Fatalf("%d rows were garbage, and no sweep was pending", rows-left)
	}
}

func TestBranchesAndMarksEqualFullCopies(t *testing.T) {
	for seed := range uint64(120) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{bench: newBench(t), random: rand.New(rand.NewPCG(seed, 0))}
			if seed >= 60 {
				h.plans = []Call{}
			}
			for n := range 300 {
				h.step(n)
				if n%50 == 49 {
					h.settle()
				}
				h.check()
			}
			for len(h.live) > 1 {
				h.drop(h.random.IntN(len(h.live)))
			}
			h.settle()
			h.check()
			if _, rows, _ := h.stored(); rows != len(h.live[0].rows) {
				t.Fatalf("the last holder has %d keys in %d rows", len(h.live[0].rows), rows)
			}
			h.drop(0)
			holders, trees := h.records()
			if _, rows, _ := h.stored(); rows+len(holders)+len(trees) > 0 {
				t.Fatalf("%d rows, %d holders and %d trees are left", rows, len(holders), len(trees))
			}
		})
	}
}

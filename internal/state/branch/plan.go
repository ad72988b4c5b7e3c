package branch

import (
	"slices"

	"github.com/keelstate/keelstate/engine"
)

// A plan is a step of a sweep that the leader has read from a view, so that the replicas only
// delete. It stays right while other calls are applied: no holder ever reads a row again that
// none read in the view. But a branch may have put a value in the place of a deletion.
type plan struct {
	// round and from say where the sweep stood. from is empty if it had not begun.
	round uint64
	from  string
	after *sweep
	ended bool
	keys  []doomedKey
}

// doomedKey is the garbage of one key.
type doomedKey struct {
	key  string // as in sweep.next
	rows []doomedRow
}

type doomedRow struct {
	version
	// writable marks a deletion at the newest version of an open branch.
	writable bool
}

// PlanLimits bound a plan. It covers at least one key.
type PlanLimits struct {
	// Budget is that of the rows which it reads, as in a Sweep.
	Budget uint64
	// Bytes is about the most that it takes in the log.
	Bytes int
}

// PlanSweep returns the call that takes the tree's sweep a step further, and how much of the budget
// that has spent. r must show one instant. The tree must be prepared.
func (p Partition) PlanSweep(r engine.Reader, number uint64, limits PlanLimits) (c Call, spent uint64, err error) {
	c = Call{Action: Collect, Number: number}
	t, err := p.tree(r, number)
	if err != nil || t == nil {
		return c, 0, err
	}
	holders, _, err := p.holders(r, number)
	if err != nil {
		return c, 0, err
	}
	n := &plan{round: t.round, from: t.position(), after: t.nextSweep(holders)}
	skip, size := len(p.rows(number)), 0
	n.ended, err = p.sweepRows(r, number, holders, n.after, func(key []byte, rows []stored) bool {
		var doomed []doomedRow
		for _, row := range rows {
			if spent += row.cost(holders); row.reader == nil {
				doomed = append(doomed, doomedRow{row.version, row.deleted && writable(holders, row.version)})
			}
		}
		if len(doomed) > 0 {
			n.keys = append(n.keys, doomedKey{string(key[skip:]), doomed})
			size += len(key) + len(doomed)*versionBytes
		}
		return spent < limits.Budget && size < limits.Bytes
	})
	c.Plan = string(n.append(nil))
	return c, spent, err
}

func writable(holders []*Holder, v version) bool {
	return slices.ContainsFunc(holders, func(h *Holder) bool { return !h.IsMark && h.path.newest() == v })
}

// position is empty only between sweeps, since a step covers at least one key.
func (t *tree) position() string {
	if t.sweep == nil {
		return ""
	}
	return t.sweep.next
}

// followPlan ignores a plan if the sweep has moved since it was made.
func (x *change) followPlan(t *tree, encoded string) error {
	holders, _, err := x.holders(x.tx, t.number)
	if err != nil {
		return err
	}
	if t.round == 0 {
		x.prepare(t, holders)
		return nil
	}
	n := parsePlan(encoded)
	if n == nil || n.round != t.round || n.from != t.position() {
		return nil
	}
	space := x.rows(t.number)
	var key []byte
	for _, k := range n.keys {
		for _, row := range k.rows {
			key = appendVersion(append(append(key[:0], space...), k.key...), row.version)
			if err := x.deleteDoomed(key, row); err != nil {
				return err
			}
		}
	}
	x.advance(t, holders, n.after, n.ended)
	return nil
}

// prepare gives a tree its first round. One that has had marks may have garbage that nothing has counted.
func (x *change) prepare(t *tree, holders []*Holder) {
	t.round = 1
	if slices.ContainsFunc(holders, func(h *Holder) bool { return h.path.newest() != version{branch: t.number} }) {
		t.garbage, t.unmarked = max(t.garbage, 1), true
	}
	x.saveTree(t)
}

func (x *change) deleteDoomed(key []byte, row doomedRow) error {
	if row.writable {
		value, ok, err := x.tx.Get(x.Family, key)
		if err != nil || !ok {
			return err
		}
		if h, _, err := engine.ParseHeader(value); err != nil || h.Flags&engine.FlagNull == 0 {
			return err
		}
	}
	x.tx.Delete(x.Family, key)
	return nil
}

func (n *plan) append(dst []byte) []byte {
	dst = appendFlag(n.after.append(appendText(appendNumbers(dst, n.round), n.from)), n.ended)
	dst = appendNumbers(dst, uint64(len(n.keys)))
	for _, k := range n.keys {
		dst = appendNumbers(appendText(dst, k.key), uint64(len(k.rows)))
		for _, row := range k.rows {
			dst = appendFlag(appendNumbers(dst, row.branch, uint64(row.step)), row.writable)
		}
	}
	return dst
}

// parsePlan returns nil if the plan is malformed.
func parsePlan(encoded string) *plan {
	r := &reader{b: []byte(encoded)}
	n := &plan{round: r.number(), from: r.text(), after: r.sweep(), ended: r.flag()}
	n.keys = make([]doomedKey, r.count())
	for i := range n.keys {
		k := &n.keys[i]
		k.key, k.rows = r.text(), make([]doomedRow, r.count())
		for j := range k.rows {
			k.rows[j] = doomedRow{r.version(), r.flag()}
		}
	}
	if !r.whole() || !n.ended && n.after.next == "" {
		return nil
	}
	return n
}

func appendFlag(dst []byte, set bool) []byte {
	if set {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func (r *reader) flag() bool {
	n := r.number()
	if n > 1 {
		r.fail()
	}
	return n == 1
}

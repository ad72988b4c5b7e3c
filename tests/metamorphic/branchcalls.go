package metamorphic

import (
	"cmp"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
)

// branchCall draws a call that mostly fits the partition's marks and the session's branches.
func (g *generator) branchCall(m *state.Mutation) {
	own, mark := g.holder(m, false), g.holder(m, true)
	name, label := fmt.Sprint("h", g.draft.Sequence), pick(g, "label", "", "l")
	if g.oneIn("name in use", 16) {
		name = pick(g, "name", own.ID, mark.ID)
	}
	c := branch.Call{Action: branch.Write, Branch: own.ID}
	switch n := g.uniform("action", 32); {
	case own.tree == 0 && n < 30, n == 10:
		c = branch.Call{Action: branch.Open, Branch: name, Mark: mark.ID, Label: label}
		if g.oneIn("new tree", 8) != (mark.tree == 0) {
			c.Mark = ""
		}
	case n < 10, n == 31:
		m.Entries = g.entries(keygroup.Bytes, 1+g.uniform("rows", 3))
	case n < 17:
		c = branch.Call{Action: branch.Mark, Branch: own.ID, Mark: name, Label: label, Number: g.nearly(own.Writes)}
	case n < 21:
		c = branch.Call{Action: branch.Release, Mark: mark.ID}
	case n < 24:
		c = branch.Call{Action: branch.Sweep, Number: own.tree, Budget: g.sweepBudget()}
	case n < 28:
		c = g.collect(m.State, own.tree)
	case n == 28:
		c = branch.Call{Action: branch.Copy, Branch: mark.ID, Mark: name, Label: label}
	case n == 29:
		c = branch.Call{Action: branch.Expire, Branch: own.ID, Number: own.number + pick[uint64](g, "reused", 0, 1)}
	default:
		c.Action = branch.Close
	}
	m.Value = c.Append(nil)
}

// holder picks a mark, or a branch that is mostly the session's. If there is none, the result has no tree.
func (g *generator) holder(m *state.Mutation, isMark bool) holder {
	anyOwner, partition := isMark || g.oneIn("of any session", 8), cellOf(m)
	all := sortedValues(g.draft.holders, func(id holderID) bool {
		return id.cellID == partition && id.isMark == isMark &&
			(anyOwner || g.draft.holders[id].Session == g.draft.session)
	})
	if len(all) == 0 {
		return holder{Holder: state.Holder{ID: "absent"}}
	}
	return pick(g, "holder", all...)
}

func (g *generator) nearly(n uint64) uint64 {
	if g.oneIn("miscounted", 16) {
		return pick(g, "count", n-1, n+1)
	}
	return n
}

// sweepBudget is enough for a whole tree, for a few keys or for one.
func (g *generator) sweepBudget() uint64 { return pick[uint64](g, "budget", 1<<20, 1<<20, 200, 1) }

// collect plans a step of a sweep from a view, as a leader does. That view may lack the last few entries, so the
// plan meets rows and holders that it has not seen.
func (g *generator) collect(id engine.FamilyID, tree uint64) branch.Call {
	applied, _ := g.leader.Applied()
	if upTo := max(len(g.log.Steps)-g.uniform("lag", 3), 2); int(applied) < upTo {
		g.leader.ApplyBatch(g.log.Entries()[applied:upTo])
	}
	v, err := g.leader.View()
	if err != nil {
		g.Fatal(err)
	}
	defer v.Close()
	c := branch.Call{Action: branch.Collect, Number: tree} // without a plan, it prepares the tree
	if v.Declaration(id) == nil {
		return c
	}
	limits := branch.PlanLimits{Budget: g.sweepBudget(), Bytes: 1 << 20}
	var failed error
	err = v.Layout().WalkBranched(v.Engine(), id, v.Range, func(r branch.Record) bool {
		if r.Tree != nil && r.Tree.Tree == tree && r.Tree.Prepared {
			c, _, failed = r.Partition.PlanSweep(v.Engine(), tree, limits)
		}
		return true
	})
	if err = cmp.Or(err, failed); err != nil {
		g.Fatal(err)
	}
	return c
}

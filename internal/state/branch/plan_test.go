package branch

import (
	"fmt"
	"testing"
)

var wholeTree = PlanLimits{Budget: 1 << 30, Bytes: 1 << 30}

// prepared returns a tree with the branch b, and its number.
func prepared(t *testing.T) (*bench, uint64) {
	b := newBench(t)
	b.open("b", "")
	b.prepare()
	_, trees := b.records()
	return b, trees[0].Tree
}

func (b *bench) want(branch, rows string, stored int) {
	b.t.Helper()
	contents, err := b.Contents(b.tx, branch, "", 0)
	b.must(err)
	if _, n, _ := b.stored(); fmt.Sprint(b.list(contents, nil, nil, 100)) != rows || n != stored {
		b.t.Errorf("%s has %v in %d rows, not %s in %d", branch, b.list(contents, nil, nil, 100), n, rows, stored)
	}
}

func TestAPlanSparesAValueThatHasReplacedADeletion(t *testing.T) {
	b, tree := prepared(t)
	b.write("b", del("back"), del("gone"), del("marked"))
	plan := b.plan(tree, wholeTree)
	b.write("b", put("marked", "1"))
	b.mark("b", "m")
	b.write("b", put("back", "2"))
	b.do(plan)
	b.want("b", `["back"="2" "marked"="1"]`, 2)
}

// The old plan does not know that the zombie's rows are garbage, and the new sweep bridges their gap.
func TestAPlanOfAnEarlierSweepIsIgnored(t *testing.T) {
	b, tree := prepared(t)
	b.write("b", put("a", "kept"))
	b.mark("b", "m")
	b.write("b", put("z", "lost"))
	b.open("next", "m")
	step := Call{Action: Sweep, Number: tree, Budget: 1}
	b.do(step)
	old := b.plan(tree, wholeTree)
	b.do(step)
	b.close("b")
	b.do(step)
	b.do(old)
	if _, trees := b.records(); !trees[0].Running {
		t.Error("the old plan has ended the new sweep")
	}
	b.do(b.plan(tree, wholeTree))
	b.want("next", `["a"="kept"]`, 1)
}

func TestGarbageFromAfterAPlanStaysCounted(t *testing.T) {
	b, tree := prepared(t)
	b.write("b", del("early"))
	plan := b.plan(tree, wholeTree)
	b.write("b", del("late"))
	b.do(plan)
	b.want("b", "[]", 1)
	b.sweepWhile(pending)
	b.want("b", "[]", 0)
}

func TestAPlanKeepsToItsLimits(t *testing.T) {
	b, tree := prepared(t)
	for i := range 1000 {
		b.write("b", del(fmt.Sprint(i)))
	}
	if c, spent, err := b.PlanSweep(b.tx, tree, PlanLimits{Budget: 500, Bytes: 1 << 30}); err != nil || spent > 600 {
		t.Errorf("a plan of %d bytes has spent %d: %v", len(c.Plan), spent, err)
	}
	if c := b.plan(tree, PlanLimits{Budget: 1 << 30, Bytes: 500}); len(c.Plan) > 500 || len(c.Plan) < 100 {
		t.Errorf("the plan has %d bytes", len(c.Plan))
	}
}

func TestRowsOfAMarkThatWentBeforeTheNextWriteAreCollected(t *testing.T) {
	for _, preparedAt := range []int{0, 25, 49} {
		b := newBench(t)
		b.open("b", "")
		for i := range 50 {
			b.write("b", put("k", fmt.Sprint(i)))
			if i == preparedAt {
				b.prepare()
			}
			b.sweepWhile(pending)
			b.mark("b", "m")
			b.release("m")
		}
		b.want("b", `["k"="49"]`, 1)
	}
}

func TestWritesUnderANewMarkAreNoGarbage(t *testing.T) {
	b, _ := prepared(t)
	b.mark("b", "old")
	b.release("old")
	b.mark("b", "kept")
	b.write("b", put("k", "v"))
	if _, trees := b.records(); trees[0].Pending {
		t.Errorf("%+v", trees[0])
	}
}

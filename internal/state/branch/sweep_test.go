package branch

import (
	"fmt"
	"strings"
	"testing"
)

func (b *bench) longestPath() (n int) {
	holders, _ := b.records()
	for _, h := range holders {
		n = max(n, h.Ancestry())
	}
	return n
}

// Every restart leaves a row that is never written again, and a mark of the first run stays.
func TestAncestryStaysShortOverAThousandRestarts(t *testing.T) {
	b := newBench(t)
	b.open("first", "")
	b.write("first", put("hot", "old"))
	b.mark("first", "kept")
	b.mark("first", "m0")
	b.close("first")
	for i := range 1000 {
		id := fmt.Sprint("b", i)
		b.open(id, fmt.Sprint("m", i))
		b.write(id, put(fmt.Sprint("cold", i), id), put("hot", id))
		b.mark(id, fmt.Sprint("m", i+1))
		b.write(id, put("hot", "lost"), put("lost", id))
		b.release(fmt.Sprint("m", i))
		b.close(id)
		b.sweepWhile(due)
		b.commit()
		if n := b.longestPath(); n > 2*dueOpens {
			t.Fatalf("after %d restarts a path has %d spans", i, n)
		}
	}
	b.sweepWhile(pending)
	last, err := b.Contents(b.tx, "", "m1000", 0)
	b.must(err)
	if rows := b.list(last, nil, nil, 100); len(rows) != 1001 || rows[1000] != `"hot"="b999"` || b.longestPath() != 1 {
		t.Errorf("%d rows up to %s, on a path of %d spans", len(rows), rows[len(rows)-1], b.longestPath())
	}
	kept, err := b.Contents(b.tx, "", "kept", 0)
	b.must(err)
	if rows := fmt.Sprint(b.list(kept, nil, nil, 100)); rows != `["hot"="old"]` {
		t.Errorf("the old mark has %s", rows)
	}
}

// A branch that is closed during a sweep leaves rows behind the cursor.
func TestAGapIsBridgedOnlyByASweepThatBeganAfterItsLastReader(t *testing.T) {
	b := newBench(t)
	b.open("zombie", "")
	b.mark("zombie", "m")
	b.write("zombie", put("a", "lost"), put("b", "lost"))
	b.open("next", "m")
	_, trees := b.records()
	b.do(trees[0].SweepCall(1))
	b.close("zombie")
	b.do(trees[0].SweepCall(1 << 20))
	for _, want := range []int{2, 1} {
		next, err := b.Contents(b.tx, "next", "", 0)
		b.must(err)
		if rows := b.list(next, nil, nil, 10); len(rows) > 0 || b.longestPath() != want {
			t.Fatalf("the new branch has %v, on a path of %d spans", rows, b.longestPath())
		}
		b.sweepWhile(pending)
	}
}

// churn runs checkpoints with three retained, and returns the most bytes that were stored.
func churn(b *bench, checkpoints int, rowsOf func(checkpoint, batch int) []Row, leader func()) (most int) {
	b.open("b", "")
	for c := range checkpoints {
		for batch := range 10 {
			b.write("b", rowsOf(c, batch)...)
		}
		b.mark("b", fmt.Sprint("m", c))
		b.release(fmt.Sprint("m", c-3))
		b.commit()
		leader()
		_, _, size := b.stored()
		most = max(most, size)
	}
	return most
}

func TestGarbageIsBounded(t *testing.T) {
	const keys, checkpoints = 1000, 60
	value := strings.Repeat("v", 400)
	live := keys * (len(value) + 45)
	loads := map[string]func(c, batch int) []Row{
		"overwrites": func(_, batch int) (rows []Row) {
			for k := range keys / 10 {
				rows = append(rows, put(fmt.Sprint(batch, "-", k), value))
			}
			return rows
		},
		"timers": func(c, batch int) (rows []Row) {
			for k := range keys / 10 {
				rows = append(rows, put(fmt.Sprintf("%03d%d%02d", c+1, batch, k), value), del(fmt.Sprintf("%03d%d%02d", c, batch, k)))
			}
			return rows
		},
	}
	for name, load := range loads {
		t.Run(name+" with a leader that keeps up", func(t *testing.T) {
			b := newBench(t)
			if most := churn(b, checkpoints, load, func() { b.sweepWhile(due) }); most > 5*live {
				t.Errorf("%d bytes for %d live ones", most, live)
			}
		})
		t.Run(name+" with a leader that has stopped planning", func(t *testing.T) {
			b := newBench(t)
			if most := churn(b, checkpoints, load, b.prepare); most > 9*live {
				t.Errorf("%d bytes for %d live ones", most, live)
			}
		})
		t.Run(name+" with writers alone", func(t *testing.T) {
			if most := churn(newBench(t), checkpoints, load, func() {}); most > 6*live {
				t.Errorf("%d bytes for %d live ones", most, live)
			}
		})
	}
}

// Sweeps must cost in proportion to the writes, not to the checkpoints.
func TestAGrowingOrQuietTreeIsRarelySwept(t *testing.T) {
	b := newBench(t)
	sweeps, value := 0, strings.Repeat("v", 100)
	churn(b, 200, func(c, batch int) (rows []Row) {
		for k := range 20 * (1 - c/100) {
			rows = append(rows, put(fmt.Sprint(c, "-", batch, "-", k), value))
		}
		return append(rows, put("hot", value))
	}, func() {
		if _, trees := b.records(); trees[0].Due {
			sweeps++
			b.sweepWhile(due)
		}
	})
	if sweeps == 0 || sweeps > 10 {
		t.Errorf("%d sweeps in 200 checkpoints", sweeps)
	}
}

func TestALargeTreeGoesWithItsLastHolder(t *testing.T) {
	b := newBench(t)
	b.open("small", "")
	b.write("small", put("k", "v"))
	b.open("large", "")
	for i := range 10 * fewRows {
		b.write("large", put(fmt.Sprint(i), "v"))
	}
	b.commit()
	b.close("large")
	if _, rows, _ := b.stored(); rows != 1 || b.tx.Batch().Len() > 3 {
		t.Errorf("%d rows are left after %d operations", rows, b.tx.Batch().Len())
	}
}

func TestARangeOverDeletedRowsEndsItsPage(t *testing.T) {
	b := newBench(t)
	b.open("b", "")
	large := strings.Repeat("v", 1<<20)
	for i := range 20 {
		b.write("b", put(fmt.Sprint(i), large))
	}
	b.write("b", put("last", "v"))
	b.mark("b", "m")
	for i := range 20 {
		b.write("b", del(fmt.Sprint(i)))
	}
	contents, err := b.Contents(b.tx, "b", "", 0)
	b.must(err)
	next, err := contents.Range(nil, nil, func(r Row) bool { t.Errorf("the first page has %q", r.Key); return true })
	if rest := fmt.Sprint(b.list(contents, next, nil, 10)); err != nil || len(next) == 0 || rest != `["last"="v"]` {
		t.Errorf("continuing at %q gives %s: %v", next, rest, err)
	}
}

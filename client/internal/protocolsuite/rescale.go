package main

import (
	"slices"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/internal/base"
)

func rescaleScenarios() []scenario {
	return []scenario{
		{"B4", "a split cuts open parts again, under their numbers", "batches", splitCutsAgain},
		{"B4", "an atomic part that was applied before a split has its result", "batches", func(t *trial) {
			t.open()
			t.always(deed{Apply: true})
			t.ok("start-atomic", low, "a", high, "b")
			t.awaitApplied(2)
			t.reshape(t.splitLocked, scripted.Normal)
			t.ok("wait")
			t.wantApplied("a", "b")
		}},
		{"B4 B5", "an atomic part that a split divides fails, and nothing passes it", "batches", dividedAtomic},
		{"B4 B5", "after a merge, parts in doubt go one by one", "batches", mergeGoesOneByOne},
	}
}

func (t *trial) splitLocked() { t.Cuts, t.Epoch = []uint32{middle}, t.Epoch+1 }
func (t *trial) mergeLocked() { t.Cuts, t.Epoch = nil, t.Epoch+1 }

func (t *trial) awaitApplied(values int) {
	t.await("the writes", func() bool { applied, _ := t.Seen(); return len(applied) >= values })
}

// reshape changes the shards without a word and breaks the streams. Requests of the new epoch get the deed.
func (t *trial) reshape(change func(), then deed) (epoch uint64) {
	t.Change(true, func() {
		change()
		epoch = t.Epoch
		t.Script = func(_ int, q *pb.WriteRequest) deed {
			if q.GetEpoch() != epoch {
				return deed{Refuse: base.ErrStaleEpoch}
			}
			return then
		}
		t.CutLocked()
	})
	return epoch
}

// wantAlone requires that the first value is sent in an epoch, and that none of the others follows it.
func (t *trial) wantAlone(epoch uint64, first string, others ...string) {
	sent := func(value string) bool {
		return slices.ContainsFunc(t.attempts(value), func(a attempt) bool { return a.Epoch == epoch })
	}
	t.await(first+" in the new epoch", func() bool { return sent(first) })
	<-time.After(moment)
	t.check(!slices.ContainsFunc(others, sent), "a part was sent before %s had its answer", first)
}

func splitCutsAgain(t *trial) {
	t.open()
	t.byValue(map[string]deed{"a": {Apply: true}}, deed{})
	t.ok("start", low, "a", high, "b")
	t.ok("start", high, "c", low, "d")
	t.arrival("d")
	t.reshape(t.splitLocked, scripted.Normal)
	t.ok("start", low, "e", high, "f")
	t.waitFor(3)
	t.wantList(low, "a", "d", "e")
	t.wantList(high, "b", "c", "f")
}

func dividedAtomic(t *trial) {
	t.open()
	t.always(deed{})
	t.ok("start-atomic", high, "a", low, "b")
	t.ok("start", low, "c")
	t.arrival("c")
	late, release := answerLate()
	t.wantAlone(t.reshape(t.splitLocked, late), "a", "c")
	release()
	t.want(t.ask("wait"), "error invalid_argument not_applied", "error wrong_range not_applied")
	t.ok("wait")
	t.wantApplied("c")
}

func mergeGoesOneByOne(t *trial) {
	t.With(t.splitLocked)
	t.open()
	t.byValue(map[string]deed{"b": {Apply: true}}, deed{})
	t.ok("start", high, "a")
	t.ok("start", low, "b")
	t.ok("start", high, "c")
	t.arrival("c")
	t.awaitApplied(1)
	late, release := answerLate()
	t.wantAlone(t.reshape(t.mergeLocked, late), "a", "b", "c")
	release()
	t.waitFor(3)
	t.wantApplied("b", "a", "c")
}

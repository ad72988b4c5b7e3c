package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/internal/base"
)

func batchScenarios() []scenario {
	return slices.Concat([]scenario{
		{"B1", "a request follows the leader's hint and a new epoch", "batches", followsHintAndEpoch},
		{"B2", "parts have ordinals, a predecessor and a floor", "batches", partsAreNumbered},
		{"B2", "at most 512 parts are sent from the floor on", "batches", windowIsKept},
		{"B3", "open parts are sent again in order, after all answers", "batches", resendsInOrder},
		{"B3", "a pipeline keeps its order through many faults", "batches", manyFaults},
	}, bothWays("S4 B3", "a busy shard is asked again after its pause", func(t *trial) {
		t.open()
		t.next(deed{Refuse: throttled("", moment)})
		begun := time.Now()
		t.want(t.add(low, "a"), "ok")
		t.check(time.Since(begun) >= moment-10*time.Millisecond, "the pause of %v was cut short", moment)
		for _, a := range t.attempts("a") {
			t.check(a.Route || a.node == 0, "the write went to another node than the leader")
		}
	}))
}

// waitFor requires that the oldest batches succeed.
func (t *trial) waitFor(batches int) {
	for range batches {
		t.ok("wait")
	}
}

// answerLate returns a deed whose answer waits for release.
func answerLate() (d deed, release func()) {
	gate := make(chan struct{})
	return deed{Apply: true, Reply: true, Late: gate}, func() { close(gate) }
}

func followsHintAndEpoch(t *trial) {
	t.inBatches = true
	t.With(func() { t.Incarnation, t.Leader = 4, 1 })
	t.open()
	t.want(t.add(low, "a"), "ok")
	t.check(t.arrival("a").node == 1, "the first request did not go to the leader")
	t.With(func() { t.Lagging, t.Leader = t.TopologyLocked(), 0 })
	t.want(t.add(low, "b"), "ok")
	t.check(len(t.attempts("b")) == 2, "the hint was not followed")
	t.Change(true, func() { t.Lagging, t.Epoch = nil, 9 })
	t.want(t.add(low, "c"), "ok")
	t.wantList(low, "a", "b", "c")
}

func partsAreNumbered(t *trial) {
	t.With(t.splitLocked)
	t.open()
	late, release := answerLate()
	t.always(late)
	t.ok("start", low, "a", high, "b", low, "c")
	t.ok("start", low, "d")
	t.ok("start", low, "e")
	a, b, d, e := t.arrival("a"), t.arrival("b"), t.arrival("d"), t.arrival("e")
	t.check(len(a.Mutations) == 2 && a.Mutations[0].Ordinal == 0 && a.Mutations[1].Ordinal == 2 &&
		b.Mutations[0].Ordinal == 1, "the ordinals are not the positions in the batch")
	t.check(a.Sequence != b.Sequence, "two parts have one number")
	t.check(a.Previous == 0 && b.Previous == 0 && d.Previous == a.Sequence && e.Previous == d.Sequence,
		"previous is not the newest open number at the shard")
	t.check(a.Floor == a.Sequence && b.Floor == b.Sequence && e.Floor == a.Sequence,
		"floor is not the lowest open number at the shard")
	release()
	t.waitFor(3)
	t.ok("start", low, "f")
	t.ok("wait")
	f := t.arrival("f")
	t.check(f.Previous == 0 && f.Floor == f.Sequence, "answered parts still count as open")
}

func windowIsKept(t *trial) {
	const window, writes = 512, 530
	t.open()
	late, release := answerLate()
	t.byValue(map[string]deed{"0": late}, scripted.Normal)
	var values []string
	for i := range writes {
		values = append(values, fmt.Sprint(i))
		t.send("start", low, i) // it may block
	}
	t.arrival("0")
	for sent := -1; ; <-time.After(moment) {
		applied, _ := t.Seen()
		if len(applied) == sent {
			break
		}
		sent = len(applied)
	}
	t.check(len(t.attempts(values[window])) == 0, "more than %d parts were sent", window)
	release()
	for range writes {
		t.want(t.receive(), "ok")
	}
	t.waitFor(writes)
	t.wantApplied(values...)
}

func resendsInOrder(t *trial) {
	t.open()
	first, releaseFirst := answerLate()
	others, releaseOthers := answerLate()
	first.Refuse = base.ErrOverloaded
	t.next(first, others, others)
	for _, value := range []string{"a", "b", "c"} {
		t.ok("start", low, value)
	}
	t.arrival("c")
	releaseFirst()
	<-time.After(moment)
	t.check(len(t.attempts("a")) == 1, "a part was sent again while others had no answer")
	releaseOthers()
	t.waitFor(3)
	t.wantApplied("a", "b", "c")
}

func manyFaults(t *trial) {
	const batches = 100
	t.With(t.splitLocked)
	t.open()
	r, deeds := rand.New(rand.NewPCG(1, 2)), slices.Repeat([]deed{scripted.Normal}, 4*batches)
	for i := range 16 {
		deeds[r.IntN(len(deeds))] = []deed{answerLost, requestLost, {Refuse: base.ErrOutcomeUnknown},
			{Refuse: base.ErrOverloaded}}[i%4]
	}
	t.next(deeds...)
	var values []string
	for i := range batches {
		values = append(values, fmt.Sprint(i))
		t.ok("start", low, i, high, i)
		if i%40 == 20 {
			t.Change(i < 40, func() { t.Leader++ })
		}
	}
	t.waitFor(batches)
	t.wantList(low, values...)
	t.wantList(high, values...)
}

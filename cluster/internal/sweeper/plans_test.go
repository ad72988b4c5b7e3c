package sweeper

import (
	"slices"
	"testing"

	"github.com/keelstate/keelstate/internal/state/branch"
)

func TestPlansSweepADueTreeInFewEntries(t *testing.T) {
	k := littered(t)
	k.plans = true
	if n := k.entriesOfRound(); n > 2+2*yieldRounds/planGain || k.storedRows() != litteredRows {
		t.Errorf("the round logs %d entries and leaves %d rows", n, k.storedRows())
	}
	if k.settle(); k.Census()[0].GarbageBytes != 0 {
		t.Errorf("%+v", k.Census())
	}
}

func TestPlansGiveWayToARestore(t *testing.T) {
	k := littered(t)
	k.plans = true
	k.restore()
	k.entriesOfRound()
	if freed := 2*litteredRows - k.storedRows(); freed == 0 || freed > entryBytes>>10 {
		t.Errorf("the first round frees %d rows", freed)
	}
	if rounds := k.settle(); slices.Max(rounds[:yieldRounds-1]) != 1 || k.storedRows() != litteredRows {
		t.Errorf("the next rounds log %v entries and leave %d rows", rounds, k.storedRows())
	}
}

func TestAnIdleShardCollectsUncountedGarbageAfterTheUpgrade(t *testing.T) {
	k := newKit(t)
	k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
	for i := range uint64(5) {
		k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: "m", Number: i})
		k.call(1, "p", branch.Call{Action: branch.Release, Mark: "m"})
		k.put("p", 1)
	}
	if k.settle(); k.storedRows() != 5 {
		t.Fatalf("%d rows before the upgrade", k.storedRows())
	}
	k.plans = true
	if k.settle(); k.storedRows() != 1 {
		t.Errorf("%d rows remain", k.storedRows())
	}
}

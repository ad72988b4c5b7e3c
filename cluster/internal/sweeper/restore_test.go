package sweeper

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/internal/state/branch"
)

// litteredRows take more entries to sweep than there are rounds in which sweeps give way.
const litteredRows = yieldRounds * entryBytes >> 10

// littered returns a shard whose partition p is due for a sweep, and has the mark "last".
func littered(t *testing.T) *kit {
	const part = entryBytes >> 10
	k := newKit(t)
	k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
	for i := range uint64(2 * yieldRounds) {
		k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: fmt.Sprint(i), Number: i * part})
		k.putFrom("p", int(i%yieldRounds)*part, part)
	}
	k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: "last", Number: 2 * litteredRows})
	for i := range 2 * yieldRounds {
		k.call(1, "p", branch.Call{Action: branch.Release, Mark: fmt.Sprint(i)})
	}
	if n := k.storedRows(); n != 2*litteredRows {
		t.Fatalf("%d rows before the sweep", n)
	}
	return k
}

func (k *kit) restore() {
	k.t.Helper()
	k.call(2, "p", branch.Call{Action: branch.Close, Branch: "restored"})
	k.call(2, "p", branch.Call{Action: branch.Open, Branch: "restored", Mark: "last"})
}

func (k *kit) entriesOfRound() int {
	k.t.Helper()
	entries, err := k.round()
	k.must(err)
	return entries
}

func TestSweepsGiveWayToARestoreForALimitedTime(t *testing.T) {
	for name, meanwhile := range map[string]func(*kit){
		"the job runs":           func(*kit) {},
		"the job is cancelled":   func(k *kit) { k.call(2, "p", branch.Call{Action: branch.Close, Branch: "restored"}) },
		"the job keeps crashing": (*kit).restore,
	} {
		t.Run(name, func(t *testing.T) {
			k := littered(t)
			k.restore()
			for i := range yieldRounds {
				if n := k.entriesOfRound(); n != 1 {
					t.Fatalf("round %d logs %d entries", i, n)
				}
				meanwhile(k)
			}
			if n := k.entriesOfRound(); n < 2 || k.storedRows() != litteredRows {
				t.Errorf("the next round logs %d entries and leaves %d rows", n, k.storedRows())
			}
		})
	}
}

func TestARestoreStopsARunningRound(t *testing.T) {
	k := littered(t)
	k.afterEntry = k.restore
	if first, second := k.entriesOfRound(), k.entriesOfRound(); first != 1 || second != 1 {
		t.Errorf("the rounds log %d and %d entries", first, second)
	}
	if k.settle(); k.storedRows() != litteredRows {
		t.Errorf("%d rows remain", k.storedRows())
	}
}

func TestANewLeaderIgnoresAnOldRestore(t *testing.T) {
	k := littered(t)
	k.restore()
	k.clockMs += restoringMs
	k.call(1, "other", branch.Call{Action: branch.Open, Branch: "fresh"})
	if n := k.entriesOfRound(); k.storedRows() != litteredRows {
		t.Errorf("the first round logs %d entries and leaves %d rows", n, k.storedRows())
	}
}

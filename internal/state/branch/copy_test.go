package branch

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func TestCopiesThatRotateLeaveOnlyTheChangedRowsAsGarbage(t *testing.T) {
	b := newBench(t)
	b.open("job", "")
	for i := range 1000 {
		b.write("job", put(fmt.Sprint(i), strings.Repeat("v", 100)))
	}
	for round := range 2 * dueOpens {
		mark := fmt.Sprint("m", round)
		b.write("job", put("0", mark))
		b.mark("job", mark)
		b.do(Call{Action: Copy, Branch: mark, Mark: fmt.Sprint("pin", round)})
		b.release(fmt.Sprint("m", round-1))
		b.release(fmt.Sprint("pin", round-2))
	}
	if _, trees := b.records(); trees[0].Due || trees[0].Garbage == 0 {
		t.Errorf("%+v", trees[0])
	}
	if err := b.try(Call{Action: Copy, Branch: "m0", Mark: "late"}); !errors.Is(err, base.ErrNotFound) {
		t.Errorf("a copy of a released mark: %v", err)
	}
	if err := b.try(Call{Action: Copy, Branch: "m31", Mark: "pin30"}); !errors.Is(err, base.ErrConflict) {
		t.Errorf("a copy under a used id: %v", err)
	}
}

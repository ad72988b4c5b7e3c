package branch

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func wantRefusal(t *testing.T, err, cause error, field, hint string) {
	t.Helper()
	var e *base.Error
	if !errors.Is(err, cause) || !errors.As(err, &e) || e.Field != field || !strings.Contains(e.Hint, hint) {
		t.Errorf("got %v, not %v at %s with %q", err, cause, field, hint)
	}
}

func TestRefusalsNameTheCause(t *testing.T) {
	b := newBench(t)
	b.open("b", "")
	b.write("b", put("k", "v"), del("k"))
	b.mark("b", "m")
	for _, c := range []struct {
		call        Call
		cause       error
		field, hint string
	}{
		{Call{Action: Open, Branch: "b"}, base.ErrConflict, "branch.branch", "new id"},
		{Call{Action: Open, Branch: "c", Mark: "b"}, base.ErrNotFound, "branch.mark", "released"},
		{Call{Action: Open}, base.ErrInvalid, "branch.branch", "ASCII"},
		{Call{Action: Open, Branch: "a b"}, base.ErrInvalid, "branch.branch", "spaces"},
		{Call{Action: Open, Branch: "c", Mark: "\x1b[2J"}, base.ErrInvalid, "branch.mark", "printable"},
		{Call{Action: Open, Branch: strings.Repeat("c", MaxIDBytes+1)}, base.ErrInvalid, "branch.branch", "128"},
		{Call{Action: Open, Branch: "c", Label: strings.Repeat("l", MaxLabelBytes+1)}, base.ErrInvalid, "branch.label", "1024"},
		{Call{Action: Write, Branch: "m"}, base.ErrNotFound, "branch.branch", "closed"},
		{Call{Action: Write, Branch: "b", Mark: "m"}, base.ErrInvalid, "branch.mark", "no such field"},
		{Call{Action: Write, Branch: "b", Number: 2}, base.ErrInvalid, "branch.writes", "no such field"},
		{Call{Action: Mark, Branch: "b", Mark: "m", Number: 2}, base.ErrConflict, "branch.mark", "new id"},
		{Call{Action: Mark, Branch: "b", Mark: "n", Number: 3}, base.ErrPrecondition, "branch.writes", "2 writes, not 3"},
		{Call{Action: Mark, Branch: "b", Number: 2}, base.ErrInvalid, "branch.mark", "ASCII"},
		{Call{Action: Release, Branch: "b"}, base.ErrInvalid, "branch.branch", "no such field"},
		{Call{Action: Collect + 1}, base.ErrInvalid, "branch", "unknown"},
	} {
		wantRefusal(t, b.try(c.call), c.cause, c.field, c.hint)
	}
	if holders, trees := b.records(); len(holders) != 2 || len(trees) != 1 {
		t.Errorf("refusals left %d holders and %d trees", len(holders), len(trees))
	}
}

func TestABranchHasOneSessionAndOneIncarnation(t *testing.T) {
	b := newBench(t)
	b.open("b", "")
	b.mark("b", "m")
	changes := []Call{{Action: Write, Branch: "b"}, {Action: Mark, Branch: "b", Mark: "n"}, {Action: Close, Branch: "b"}}
	b.stamp.Session = 0
	wantRefusal(t, b.try(Call{Action: Open, Branch: "c"}), base.ErrInvalid, "session", "belongs to a session")
	b.stamp.Session = 2
	for _, c := range changes {
		wantRefusal(t, b.try(c), base.ErrConflict, "branch.branch", "session 1, not 2")
	}

	b.stamp.Session, b.stamp.Incarnation = 1, 1 // a restored cluster gives session ids again
	for _, c := range changes[:2] {
		wantRefusal(t, b.try(c), base.ErrNotFound, "branch.branch", "rollback")
	}
	_, err := b.Contents(b.tx, "b", "", 1)
	wantRefusal(t, err, base.ErrNotFound, "branch.branch", "rollback")
	b.open("c", "m")
}

func TestALateExpirySparesABranchWithTheSameID(t *testing.T) {
	b := newBench(t)
	b.open("b", "")
	first, _ := b.records()
	b.close("b")
	b.open("b", "")
	b.do(first[0].ExpireCall())
	second, _ := b.records()
	if len(second) != 1 {
		t.Fatal("the new branch was closed")
	}
	b.stamp.Session = 0
	b.do(second[0].ExpireCall())
	if left, _ := b.records(); len(left) != 0 {
		t.Error("the branch is still open")
	}
}

func TestAPartitionHasALimitOfHolders(t *testing.T) {
	b := newBench(t)
	b.open("b", "")
	for i := range MaxHolders - 1 {
		b.mark("b", fmt.Sprint(i))
	}
	wantRefusal(t, b.try(Call{Action: Mark, Branch: "b", Mark: "more"}), base.ErrTooLarge, "branch.mark", "keelctl mark release")
	wantRefusal(t, b.try(Call{Action: Open, Branch: "more"}), base.ErrTooLarge, "branch.branch", "keelctl mark release")
	b.release("0")
	b.release("0")
	b.mark("b", "more")
}

package server

import (
	"context"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

// A write without a session would be applied twice.
func TestAWriteThatMayHaveArrivedIsNotForwardedAgain(t *testing.T) {
	for _, cause := range []error{base.ErrUnavailable, base.ErrClosed, base.ErrShuttingDown, base.ErrIdentity, base.ErrOutcomeUnknown,
		context.Canceled, errors.Join(base.ErrNotReady, base.ErrUnavailable)} {
		if err := lostOnTheWay("n2", cause); misdirected(err) || base.OutcomeOf(err) != base.OutcomeUnknown {
			t.Errorf("%v became %v", cause, err)
		}
	}
	if !misdirected(lostOnTheWay("n2", base.ErrNotReady)) {
		t.Error("a write that was never sent is not tried elsewhere")
	}
}

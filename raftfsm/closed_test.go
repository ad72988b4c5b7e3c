package raftfsm_test

import (
	"context"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// A request may be admitted just before a merge or a move closes its replica.
func TestRequestsThatMeetAClosedMachineAreRetryable(t *testing.T) {
	r := newReplica(t, raftfsm.Options{})
	m, ctx := r.m, context.Background()
	waiting := make(chan error)
	go func() { waiting <- m.WaitApplied(ctx, 1<<40) }()
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	defer r.open()

	failures := map[string]error{
		"an earlier WaitApplied": <-waiting,
		"WaitApplied":            m.WaitApplied(ctx, 1<<40),
		"WaitMark":               m.WaitMark(ctx, 77),
		"CheckRequest":           m.CheckRequest(&raftfsm.Request{}),
	}
	_, failures["View"] = m.View()
	_, failures["ReadView"] = m.ReadView(0, 0)
	_, _, failures["Store"] = m.Store()
	for call, err := range failures {
		if base.SentinelOf(err) != base.ErrNotReady || !errors.Is(err, base.ErrClosed) {
			t.Errorf("%s: a client would get %q: %v", call, base.SentinelOf(err).Reason, err)
		}
	}
}

package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

func TestBackgroundReadsTakeTurnsAndHoldUpNoOthers(t *testing.T) {
	var running atomic.Int64
	gate := make(chan struct{})
	k := newKit(t, &fake{read: func(_ context.Context, r *cluster.ReadRequest) (*cluster.ReadReply, error) {
		if r.Queries[0].Branch.Once {
			running.Add(1)
			<-gate
		}
		return &cluster.ReadReply{Answers: make([]state.Answer, 1), Errs: make([]error, 1)}, nil
	}}, Options{})
	read := func(background bool) error {
		_, err := k.state.Read(testContext(t), &keelstatepb.ReadRequest{Queries: []*keelstatepb.Query{{
			Kind: keelstatepb.QueryKind_QUERY_KIND_BRANCH_RANGE, Key: []byte("k"), PageBytes: 100,
			Branch: &keelstatepb.BranchQuery{Mark: "m", Background: background}}}})
		return err
	}
	turns := cap(k.server.background)
	var wg sync.WaitGroup
	for range turns {
		wg.Go(func() {
			if err := read(true); err != nil {
				t.Error(err)
			}
		})
	}
	eventually(t, "all turns are taken", func() bool { return running.Load() == int64(turns) })
	if err := read(false); err != nil {
		t.Errorf("another read: %v", err)
	}
	if err := apierr.FromError(read(true)); !errors.Is(err, base.ErrOverloaded) {
		t.Errorf("one more in the background: %v", err)
	}
	close(gate)
	wg.Wait()
	if err := read(true); err != nil {
		t.Errorf("after the others have ended: %v", err)
	}
}

package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
)

func TestFrozenReadersLeaveRoomForTheOthers(t *testing.T) {
	const limit, frozen = 16 << 20, 100
	var served atomic.Int64
	k := newKit(t, &fake{read: func(_ context.Context, r *cluster.ReadRequest) (*cluster.ReadReply, error) {
		defer served.Add(1)
		return &cluster.ReadReply{Answers: []state.Answer{{Value: make([]byte, r.Queries[0].PageBytes)}}, Errs: []error{nil}}, nil
	}}, Options{ReadBytes: limit, StallTimeout: time.Hour})
	changes := &keelstatepb.ReadRequest{WaitMs: 1000, Queries: []*keelstatepb.Query{
		{Kind: keelstatepb.QueryKind_QUERY_KIND_CHANGES, KeyGroups: &keelstatepb.Range{Hi: 1}, PageBytes: state.DefaultPageBytes}}}
	wantPage := func(bytes int) {
		t.Helper()
		got, err := k.state.Read(testContext(t), changes)
		if err != nil {
			t.Fatal(err)
		}
		if n := len(got.Answers[0].Value); n != bytes {
			t.Errorf("a live reader got %d bytes, want %d", n, bytes)
		}
	}
	ctx, thaw := context.WithCancel(testContext(t))
	defer thaw()
	for i := range int64(frozen) {
		if err := abandon(ctx, k.another(), "State/Read", changes); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the frozen reader is served", func() bool { return served.Load() > i })
	}
	wantPage(smallPageBytes)
	if used, waiters := k.server.answers.usage(); used > limit || waiters != 0 {
		t.Errorf("%d bytes are held, and %d reads wait", used, waiters)
	}
	thaw()
	eventually(t, "all is released", k.answersReleased)
	wantPage(state.DefaultPageBytes)
}

type sizedScan struct {
	endlessScan
	bytes int
}

func (s *sizedScan) SetPageBytes(n int) { s.bytes = n }

func (s *sizedScan) Next(context.Context) ([]state.ScanItem, []byte, bool, error) {
	s.asked.Add(1)
	return []state.ScanItem{{Key: make([]byte, s.bytes)}}, []byte("c"), true, nil
}

func TestFrozenScansLeaveRoomForTheOthers(t *testing.T) {
	const limit, frozen = 32 << 20, 100
	opened := make(chan *sizedScan, 1)
	k := newKit(t, &fake{scan: func(context.Context, *cluster.ScanRequest) (Scan, error) {
		s := &sizedScan{endlessScan{new(atomic.Int32), new(atomic.Bool)}, state.DefaultPageBytes}
		opened <- s
		return s, nil
	}}, Options{ReadBytes: limit, StallTimeout: time.Hour, ScanIdle: time.Hour})
	wantPage := func(bytes int) {
		t.Helper()
		pages, err := k.state.Scan(testContext(t), &keelstatepb.ScanRequest{State: 1, Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		page, err := pages.Recv()
		if <-opened; err != nil {
			t.Fatal(err)
		}
		if n := len(page.Items[0].Key); n != bytes {
			t.Errorf("a live scan got %d bytes, want %d", n, bytes)
		}
	}
	ctx, thaw := context.WithCancel(testContext(t))
	defer thaw()
	for range frozen {
		if err := abandon(ctx, k.another(), "State/Scan", &keelstatepb.ScanRequest{State: 1}); err != nil {
			t.Fatal(err)
		}
		s := <-opened
		eventually(t, "the frozen scan is served", func() bool { return s.asked.Load() > 1 })
	}
	wantPage(smallPageBytes)
	thaw()
	eventually(t, "all is released", k.answersReleased)
	wantPage(state.DefaultPageBytes)
}

// A page has at least one change, so small pages alone do not bound what frozen readers hold.
func TestAnyNumberOfFrozenFeedReadersHoldsUpNoOtherRead(t *testing.T) {
	const limit, frozen, changeBytes = 16 << 20, 100, 240 << 10
	backend := largeValues()
	get := backend.read
	backend.read = func(ctx context.Context, r *cluster.ReadRequest) (*cluster.ReadReply, error) {
		if r.Queries[0].Kind == state.QueryGet {
			return get(ctx, r)
		}
		return &cluster.ReadReply{Answers: []state.Answer{{Value: make([]byte, changeBytes)}}, Errs: []error{nil}}, nil
	}
	for _, kind := range []state.QueryKind{state.QueryChanges, state.QueryDueTimers} {
		k := newKit(t, backend, Options{ReadBytes: limit, StallTimeout: time.Hour})
		page := &keelstatepb.ReadRequest{WaitMs: 1000, Queries: []*keelstatepb.Query{
			{Kind: keelstatepb.QueryKind(kind), KeyGroups: &keelstatepb.Range{Hi: 1}}}}
		ctx, thaw := context.WithCancel(testContext(t))
		t.Cleanup(thaw)
		for range frozen {
			if err := abandon(ctx, k.another(), "State/Read", page); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "each frozen reader has a page or waits for one", func() bool {
			readers := k.waitingReads()
			for c := range k.server.eachConnection {
				readers += int(c.unsent.Load())
			}
			return readers == frozen
		})
		for _, key := range []string{"small", "large"} {
			if _, err := k.state.Read(ctx, getKey(key)); err != nil {
				t.Fatalf("another client's %s read: %v", key, err)
			}
		}
		eventually(t, "frozen readers give way to those that wait", func() bool {
			k.server.evictStalled()
			return k.waitingReads() == 0
		})
		thaw()
		eventually(t, "all is released", k.answersReleased)
		if _, err := k.state.Read(testContext(t), page); err != nil {
			t.Fatalf("a live reader: %v", err)
		}
	}
}

func (k *kit) waitingReads() int {
	_, forAnswers := k.server.answers.usage()
	_, forFeeds := k.server.feeds.usage()
	return forAnswers + forFeeds
}

package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/net/memnet"
)

// leaderAmongMany returns a group of node a, and its pipeline to a follower that accepts everything.
func leaderAmongMany(t *testing.T, o GroupOptions) (*Group, raft.AppendPipeline) {
	n := memnet.New(1)
	a, b := startNode(t, n, "a"), startNode(t, n, "b")
	for id := range base.GroupID(manyGroups) {
		a.group(t, 100+id, GroupOptions{})
	}
	serve(t, b.group(t, 7, GroupOptions{}), func(rpc raft.RPC) {
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("b"), Success: true}, nil)
	})
	g := a.group(t, 7, o)
	p, err := g.AppendEntriesPipeline("b/1", "b")
	if err != nil {
		t.Fatal(err)
	}
	return g, p
}

func TestRepeatedCommitIndexIsNeitherSentNorAnswered(t *testing.T) {
	_, p := leaderAmongMany(t, GroupOptions{Beat: time.Hour})
	for _, commit := range []uint64{1, 1, 1, 2} {
		req := &raft.AppendEntriesRequest{RPCHeader: header("a"), PrevLogEntry: 2, LeaderCommitIndex: commit}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []uint64{1, 2} {
		if got := (<-p.Consumer()).Request().LeaderCommitIndex; got != want {
			t.Fatalf("answered commit index %d, want %d", got, want)
		}
	}
}

func TestSuccessNeedsTheLeadersOwnLog(t *testing.T) {
	g, p := leaderAmongMany(t, GroupOptions{AwaitDurable: func(index uint64, _ <-chan struct{}) error {
		if index > 2 {
			return base.ErrDiskFailed
		}
		return nil
	}})
	req := &raft.AppendEntriesRequest{RPCHeader: header("a"), PrevLogEntry: 1, Entries: []*raft.Log{{Index: 2}, {Index: 3}}}
	wantIs(t, g.AppendEntries("b/1", "b", req, new(raft.AppendEntriesResponse)), base.ErrDiskFailed)
	f, err := p.AppendEntries(req, new(raft.AppendEntriesResponse))
	if err != nil {
		t.Fatal(err)
	}
	if wantIs(t, f.Error(), base.ErrDiskFailed); len(p.Consumer()) > 0 {
		t.Error("the success was passed on")
	}
}

func TestIdleLeaderKeepsRaftsGoroutinesWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beat = 100 * time.Millisecond
		log := &countedLog{}
		log.last.Store(2)
		g, p := leaderAmongMany(t, GroupOptions{Beat: beat, Feed: log})
		repeat := func() error {
			_, err := p.AppendEntries(&raft.AppendEntriesRequest{RPCHeader: header("a"), PrevLogEntry: 2, LeaderCommitIndex: 2}, new(raft.AppendEntriesResponse))
			return err
		}
		if err := repeat(); err != nil {
			t.Fatal(err)
		}
		<-p.Consumer()
		appended, beaten := make(chan error, 1), make(chan error, 1)
		go func() { appended <- repeat() }()
		go func() {
			beaten <- g.AppendEntries("b/1", "b", &raft.AppendEntriesRequest{RPCHeader: header("a")}, new(raft.AppendEntriesResponse))
		}()
		for range 5 {
			if f := <-p.Consumer(); !f.Response().Success || len(f.Request().Entries) > 0 || len(appended)+len(beaten) > 0 {
				t.Fatalf("a beat gave %+v; %d appends and %d heartbeats have returned", f.Response(), len(appended), len(beaten))
			}
		}
		start := time.Now()
		log.last.Store(3)
		g.Appended()
		if err := <-appended; err != nil || time.Since(start) > 0 {
			t.Errorf("a new entry waited for %v: %v", time.Since(start), err)
		}
		log.deposed.Store(true)
		if err := <-beaten; err != nil || len(p.Consumer()) > 0 {
			t.Errorf("a former leader went on with %d heartbeats: %v", len(p.Consumer()), err)
		}
	})
}

package server

import (
	"context"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/raftfsm"
)

// firstWaits is a backend on which the write with number 1 waits.
type firstWaits struct{ *fake }

func (firstWaits) SubmitWouldWait(_ cluster.Route, req *raftfsm.Request) bool { return req.Seq == 1 }

func TestWaitingWriteHoldsUpOnlyItsShard(t *testing.T) {
	metadata, arrive := context.WithCancel(testContext(t))
	defer arrive()
	k := newKit(t, firstWaits{&fake{submit: func(_ context.Context, _ cluster.Route, req *raftfsm.Request, done func(raftfsm.Result)) {
		if req.Seq == 1 {
			<-metadata.Done()
		}
		done(raftfsm.Result{})
	}}}, Options{})
	s, err := k.state.WriteStream(testContext(t))
	if err == nil {
		err = s.Send(&keelstatepb.WriteBatch{Requests: []*keelstatepb.WriteRequest{
			{Shard: 1, Tag: 1, Sequence: 1}, {Shard: 1, Tag: 2, Sequence: 2}, {Shard: 2, Tag: 3, Sequence: 3}}})
	}
	var order []uint64
	for err == nil && len(order) < 3 {
		var m *keelstatepb.WriteResults
		m, err = s.Recv()
		for _, r := range m.GetResults() {
			order = append(order, r.Tag)
		}
		arrive()
	}
	if !slices.Equal(order, []uint64{3, 1, 2}) {
		t.Fatalf("answered in the order %v: %v", order, err)
	}
}

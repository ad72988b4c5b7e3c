package server

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

// Point reads that arrive in one message, for one state of one shard, share one goroutine,
// one wait for the quorum, one view and its multi-gets.

const (
	maxSharedReads = 64
	// pointReadHeld is what a request with one query holds of its stream's budget.
	pointReadHeld = 256 + 128
)

type shareKey struct {
	shard, epoch, incarnation, revision uint64
	state                               uint32
	consistency                         cluster.Consistency
}

// groupReads puts each request into one group of at most limit.
func groupReads(requests []*keelstatepb.ReadRequest, limit int) [][]*keelstatepb.ReadRequest {
	var groups [][]*keelstatepb.ReadRequest
	open := map[shareKey]int{}
	for _, r := range requests {
		if len(r.GetQueries()) == 1 && !paged(state.QueryKind(r.Queries[0].GetKind())) && r.GetConsistency() == 0 &&
			!r.GetRoute() && r.GetWaitMs() == 0 && r.Queries[0].GetTentative() == nil {
			key := shareKey{r.GetShard(), r.GetEpoch(), r.GetIncarnation(), r.GetMetadataRevision(), r.Queries[0].GetState(), consistencyOf(r.GetReplica())}
			if i, ok := open[key]; ok && len(groups[i]) < limit {
				groups[i] = append(groups[i], r)
				continue
			}
			open[key] = len(groups)
		}
		groups = append(groups, []*keelstatepb.ReadRequest{r})
	}
	return groups
}

// answerShared answers a group as one read. A request that fails in it is read again
// alone, so that it gets the error it would have got alone.
func (v *stateService) answerShared(ctx context.Context, p *pipeline[*keelstatepb.ReadResult], group []*keelstatepb.ReadRequest) {
	start, first := time.Now(), group[0]
	all := &keelstatepb.ReadRequest{Shard: first.Shard, Epoch: first.Epoch, Incarnation: first.Incarnation, MetadataRevision: first.MetadataRevision,
		Replica: first.Replica, Queries: make([]*keelstatepb.Query, len(group))}
	for i, r := range group {
		all.Queries[i] = r.Queries[0]
	}
	var shared *keelstatepb.ReadResult
	var kept int
	err := v.s.guard("State/ReadStream", func() (err error) {
		shared, kept, err = v.s.read(ctx, p.conn, all)
		return err
	})
	var alone []*keelstatepb.ReadRequest
	for i, r := range group {
		out, bytes := &keelstatepb.ReadResult{Tag: r.GetTag()}, 0
		switch {
		case err == nil && shared.Answers[i].GetError() == nil:
			out.Token, out.Answers = shared.Token, []*keelstatepb.Answer{shared.Answers[i]}
			bytes = 64 + len(shared.Answers[i].GetValue())
		case err != nil && base.SentinelOf(err).Retryable: // the shard's trouble, not a query's
			out.Error = v.s.detail(ctx, err)
			bytes = detailBytes(out.Error)
		default:
			alone = append(alone, r)
			continue
		}
		p.conn.answers.add(bytes)
		v.s.metrics.read.answered(err, start)
		p.release(pointBytes)
		p.answer(out, bytes, pointReadHeld)
	}
	p.conn.answers.add(-kept)
	for _, r := range alone {
		v.answerRead(ctx, p, r, pointReadHeld, pointBytes)
	}
}

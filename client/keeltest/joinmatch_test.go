package keeltest_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

// wiretap counts the items that a client scans, and may change its mutations.
type wiretap struct {
	scanned atomic.Int64
	change  func(*keelstatepb.Mutation)
	// answered is called before the client sees the results of writes.
	answered func(*keelstatepb.WriteResults)
}

type tappedStream struct {
	grpc.ClientStream
	*wiretap
}

func (s tappedStream) SendMsg(m any) error {
	if batch, ok := m.(*keelstatepb.WriteBatch); ok && s.change != nil {
		batch = proto.CloneOf(batch)
		for _, r := range batch.Requests {
			for _, mutation := range r.Mutations {
				s.change(mutation)
			}
		}
		m = batch
	}
	return s.ClientStream.SendMsg(m)
}

func (s tappedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	switch m := m.(type) {
	case *keelstatepb.ScanPage:
		s.scanned.Add(int64(len(m.Items)))
	case *keelstatepb.WriteResults:
		if s.answered != nil && err == nil {
			s.answered(m)
		}
	}
	return err
}

func (w *wiretap) keyspace(t *testing.T) *keel.Keyspace {
	return keeltest.New(t, keeltest.Options{}).Client(keel.WithDialOptions(grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, cc, method, o...)
			return tappedStream{s, w}, err
		}))).Keyspace("joins", keel.Int64.Type())
}

// orderJoin is a left join of orders with text, which counts the rows of its result.
type orderJoin struct {
	*keel.Join[orderV2, string]
	*keel.Joiner[orderV2, string]
	rows int
}

func newOrderJoin(t *testing.T, k *keel.Keyspace) *orderJoin {
	join, err := keel.DeclareJoin(t.Context(), k, "j", keel.LeftJoin, keel.Struct[orderV2](), keel.String)
	noError(t, err)
	j := &orderJoin{Join: join}
	j.Joiner = join.Joiner(keel.JoinOptions{MaxRecords: 50, MaxDelay: time.Hour}, func(row keel.JoinRow[orderV2, string]) error {
		j.rows += map[bool]int{false: 1, true: -1}[row.Retract]
		return nil
	})
	return j
}

func orders[T any](n int, order func(id int) T) (all []T) {
	for id := range n {
		all = append(all, order(id))
	}
	return all
}

func TestRetractionsWithASchemaDoNotReadTheKeyForEachFlush(t *testing.T) {
	const n = 600
	v1 := orders(n, func(id int) orderV1 { return orderV1{id, "note"} })
	v2 := orders(n, func(id int) orderV2 { return orderV2{ID: id} })
	for name, old := range map[string]int{"present schema": 0, "older schema": n, "both schemas": n / 2} {
		t.Run(name, func(t *testing.T) {
			var tap wiretap
			k := tap.keyspace(t)
			joinLeft(t, k, "j", keel.Struct[orderV1](), false, v1[:old]...)
			joinLeft(t, k, "j", keel.Struct[orderV2](), false, v2[old:]...)
			j := newOrderJoin(t, k)
			for _, order := range slices.Backward(v2) {
				// The right side has no schema, so an absent record of it is no reason to read.
				noError(t, j.Add(t.Context(), j.Left(1, order).Retraction()), j.Add(t.Context(), j.Right(1, "absent").Retraction()))
			}
			noError(t, j.Flush(t.Context()))
			if scanned := int(tap.scanned.Load()); j.rows != -n || scanned > 2*old {
				t.Errorf("%d rows, want %d; %d records were read, of which %d have another schema", j.rows, -n, scanned, old)
			}
		})
	}
}

func TestRetractionOfAnotherSchemaTakesTheOldestRecord(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	stored := orders(8, func(id int) orderV1 { return orderV1{1, string(rune('a' + id))} })
	joinLeft(t, k, "j", keel.Struct[orderV1](), false, stored...)
	joinLeft(t, k, "j", keel.Struct[orderV2](), true, slices.Repeat([]orderV2{{ID: 1}}, 4)...)
	if got := joinLeft(t, k, "j", keel.Struct[orderV1](), true, stored[4:]...); got != -4 {
		t.Errorf("%d of the four newest records were left", -got)
	}
}

func TestRetractionNoticesThatARememberedRecordIsGone(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	v1 := keel.Struct[orderV1]()
	joinLeft(t, k, "j", v1, false, orderV1{1, "a"}, orderV1{2, "a"}, orderV1{2, "b"})
	j := newOrderJoin(t, k)
	noError(t, j.Add(t.Context(), j.Left(1, orderV2{ID: 1}).Retraction()), j.Flush(t.Context()))
	joinLeft(t, k, "j", v1, true, orderV1{2, "a"})
	noError(t, j.Add(t.Context(), j.Left(1, orderV2{ID: 2}).Retraction()), j.Flush(t.Context()))
	if j.rows != -2 {
		t.Errorf("%d rows, want -2", j.rows)
	}
}

// The first attempt is applied and its answer comes too late. The second reaches a server
// that has no checked join, so the third is an ordinary one.
func TestRetractionIsAppliedOnceIfItsRepeatIsRefused(t *testing.T) {
	for name, refusal := range map[string]func(*keelstatepb.ErrorDetail){
		"old server": func(*keelstatepb.ErrorDetail) {},
		"old cluster version": func(e *keelstatepb.ErrorDetail) {
			e.Reason, e.Field = "precondition_failed", "cluster_version"
		},
	} {
		t.Run(name, func(t *testing.T) {
			short, cancel := context.WithCancel(t.Context())
			defer cancel()
			var checked atomic.Int64
			returned := make(chan struct{})
			tap := wiretap{change: func(m *keelstatepb.Mutation) {
				if m.Op == keelstatepb.MutationOp_MUTATION_OP_JOIN_CHECKED && checked.Add(1) > 1 {
					m.Op = 99
				}
			}, answered: func(results *keelstatepb.WriteResults) {
				if checked.Load() == 1 {
					cancel()
					<-returned
				}
				for _, r := range results.Results {
					if r.Error != nil && checked.Load() > 1 { // the first write may find the leader not ready
						refusal(r.Error)
					}
				}
			}}
			k := tap.keyspace(t)
			joinLeft(t, k, "j", keel.Struct[orderV2](), false, orderV2{ID: 1}, orderV2{ID: 1})
			j := newOrderJoin(t, k)
			retraction := j.Left(1, orderV2{ID: 1}).Retraction()
			noError(t, j.Add(t.Context(), retraction))
			err := j.Flush(short)
			close(returned)
			if e, ok := errors.AsType[*keel.Error](err); !ok || e.Outcome != keel.OutcomeUnknown {
				t.Fatalf("got %v, want an unknown outcome", err)
			}
			for _, want := range []int{-1, -2, -2} {
				if noError(t, j.Flush(t.Context()), j.Add(t.Context(), retraction)); j.rows != want {
					t.Fatalf("%d rows, want %d", j.rows, want)
				}
			}
		})
	}
}

func TestMustMatchNeedsARetractionInACheckedJoin(t *testing.T) {
	for op, retract := range map[keelstatepb.MutationOp]bool{keelstatepb.MutationOp_MUTATION_OP_JOIN: true, keelstatepb.MutationOp_MUTATION_OP_JOIN_CHECKED: false} {
		tap := wiretap{change: func(m *keelstatepb.Mutation) {
			m.Op, m.Records = op, []*keelstatepb.JoinRecord{{Retract: retract, MustMatch: true}}
		}}
		j := newOrderJoin(t, tap.keyspace(t))
		noError(t, j.Add(t.Context(), j.Right(1, "r")))
		if e, ok := errors.AsType[*keel.Error](j.Flush(t.Context())); !ok || e.Field != "mutations[0].records[0].must_match" {
			t.Errorf("%v: got %v", op, e)
		}
	}
}

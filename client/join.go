package keel

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

// JoinKind says which records get a row while they have no partner.
type JoinKind uint8

// The kinds of joins, as in SQL.
const (
	InnerJoin JoinKind = 0
	LeftJoin  JoinKind = 1
	RightJoin JoinKind = 2
	FullJoin           = LeftJoin | RightJoin
)

// Join joins two streams of records by key, on the server. See docs/joins.md.
type Join[L, R any] struct {
	state *Map[[]byte, []byte]
	kind  JoinKind
	left  Codec[L]
	right Codec[R]
}

// DeclareJoin declares the Map state that holds a join, or opens it. The keyspace's TTL
// applies to each record.
func DeclareJoin[L, R any](ctx context.Context, k *Keyspace, name string, kind JoinKind, left Codec[L], right Codec[R]) (*Join[L, R], error) {
	if kind > FullJoin {
		return nil, invalid("kind", "use InnerJoin, LeftJoin, RightJoin or FullJoin")
	}
	state, err := DeclareMap(ctx, k, name, Bytes, Bytes)
	if err != nil {
		return nil, err
	}
	return &Join[L, R]{state, kind, left, right}, nil
}

// In returns the join within a namespace, such as a window.
func (j *Join[L, R]) In(namespace string) *Join[L, R] {
	return &Join[L, R]{j.state.In(namespace), j.kind, j.left, j.right}
}

// Clear removes the records and undelivered rows of a key. It retracts nothing.
func (j *Join[L, R]) Clear(ctx context.Context, key any) (Token, error) {
	return j.state.Clear(ctx, key)
}

// JoinRecord is an input of a join.
type JoinRecord struct {
	key, value     any
	encoded        []byte
	right, retract bool
	eventTimeMs    *uint64
	err            error
}

// Left is a record of the left stream.
func (j *Join[L, R]) Left(key any, value L) JoinRecord { return joinRecord(key, j.left, value, false) }

// Right is a record of the right stream.
func (j *Join[L, R]) Right(key any, value R) JoinRecord { return joinRecord(key, j.right, value, true) }

func joinRecord[T any](key any, codec Codec[T], value T, right bool) JoinRecord {
	r := JoinRecord{key: key, value: value, right: right}
	if r.encoded, r.err = encodeValue(codec, "value", value); len(r.encoded) > joinfmt.MaxRecordBytes {
		r.err = tooLarge("value", fmt.Sprintf("%d bytes, at most %d in a join", len(r.encoded), joinfmt.MaxRecordBytes))
	}
	return r
}

// Retraction returns the input that takes back one record with the same bytes.
func (r JoinRecord) Retraction() JoinRecord {
	r.retract = true
	return r
}

// At returns the record with an event time, as Mutation.At does.
func (r JoinRecord) At(t time.Time) JoinRecord {
	timed := Mutation{cell: cell{err: r.err}, pb: &keelstatepb.Mutation{}}.At(t)
	r.eventTimeMs, r.err = timed.pb.EventTimeMs, timed.err
	return r
}

func (r JoinRecord) toWire(kind JoinKind) *keelstatepb.JoinRecord {
	outer := kind == FullJoin || kind == LeftJoin && !r.right || kind == RightJoin && r.right
	return &keelstatepb.JoinRecord{Value: r.encoded, Right: r.right, Retract: r.retract, Outer: outer, EventTimeMs: r.eventTimeMs}
}

// JoinRow is one change of a join's result.
type JoinRow[L, R any] struct {
	Key any
	// Left or Right is nil in the row of a record without a partner.
	Left  *L
	Right *R
	// Retract says that this takes back an equal earlier row.
	Retract bool
}

// emitPage delivers the rows of a page from *next on, and counts them there.
func (j *Join[L, R]) emitPage(key, encoded []byte, next *int, emit func(JoinRow[L, R]) error) (more bool, err error) {
	var page keelstatepb.JoinPage
	if err := proto.Unmarshal(encoded, &page); err != nil {
		return false, newError(ErrCorrupt, OutcomeNotApplied, "the state has a map entry that no join has written: "+err.Error())
	}
	var row JoinRow[L, R]
	if row.Key, err = keygroup.Decode(j.state.decl.KeyType, key); err != nil {
		return false, err
	}
	for ; *next < len(page.Rows); *next++ {
		w := page.Rows[*next]
		if row.Left, err = decodeSide(j.left, w.Left); err != nil {
			return false, err
		}
		if row.Right, err = decodeSide(j.right, w.Right); err != nil {
			return false, err
		}
		row.Retract = w.Retract
		if err := emit(row); err != nil {
			return false, err
		}
	}
	return page.More, nil
}

func decodeSide[T any](codec Codec[T], b []byte) (*T, error) {
	if b == nil {
		return nil, nil
	}
	v, err := decodeValue(codec, b)
	return &v, err
}

// Recover delivers and removes the rows that a crashed Joiner has left in this namespace. It
// scans the whole state. No Joiner may run meanwhile.
func (j *Join[L, R]) Recover(ctx context.Context, emit func(JoinRow[L, R]) error) error {
	c, d := j.state.client, j.state.decl
	if err := c.Ready(ctx); err != nil {
		return err
	}
	req := &keelstatepb.ScanRequest{State: d.ID, FilterNamespace: true, Namespace: j.state.namespace}
	for item, err := range c.scanGroups(atLeader(ctx), req, keygroup.Range{Hi: keygroup.Group(c.topo.Load().table.M())}) {
		if err != nil {
			return err
		}
		userKey := item.GetEntry().GetUserKey()
		if len(userKey) == 0 || userKey[0] != joinfmt.TagPage {
			continue
		}
		if _, err := j.emitPage(item.GetKey(), item.GetEntry().GetValue(), new(int), emit); err != nil {
			return err
		}
		key, err := keygroup.Decode(d.KeyType, item.GetKey())
		if err == nil {
			_, err = j.state.Remove(ctx, key, userKey)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package txn

import (
	"encoding/binary"
	"slices"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// maxFolded is up to how many elements adds are joined into one mutation.
const maxFolded = 64

// place is a value, an accumulator or a map entry of a view.
type place struct {
	namespace, userKey string
	void               bool
}

func placeOf(namespace *pb.Namespace, userKey []byte) place {
	return place{string(namespace.GetValue()), string(userKey), namespace == nil}
}

// view is one state of one key within a batch.
type view struct {
	*keel.Declaration
	key      *Key
	writes   []*pb.Mutation
	readSets []string
	// opaque says that a write may have changed places which are not known.
	opaque bool

	// The answers to QUERY_KIND_GET that are known. Most views have one, and need no map.
	firstAt place
	first   *pb.Answer
	others  map[place]*pb.Answer
}

var absent = &pb.Answer{}

func (v *view) known(at place) *pb.Answer {
	if at == v.firstAt {
		return v.first
	}
	return v.others[at]
}

// know forgets the place if the answer is nil.
func (v *view) know(at place, a *pb.Answer) {
	switch {
	case at == v.firstAt, v.first == nil && v.others == nil:
		v.firstAt, v.first = at, a
	case v.others == nil:
		v.others = map[place]*pb.Answer{at: a}
	default:
		v.others[at] = a
	}
}

func (v *view) isMap() bool { return v.Kind == keel.KindMap }

func (v *view) inEventTime() bool { return v.TTL != nil && v.TTL.EventTime }

// isPoint reports whether the bytes of one place answer the query, and a condition on them can check it.
func (v *view) isPoint(q *pb.Query) bool {
	switch {
	case v.opaque, v.TTL != nil && v.TTL.ReturnExpired:
		return false
	case v.isMap():
		return q.Kind == pb.QueryKind_QUERY_KIND_GET || q.Kind == pb.QueryKind_QUERY_KIND_CONTAINS
	}
	return v.Kind == keel.KindValue || v.Function == keel.ClientFunction && !v.inEventTime()
}

func (v *view) write(m *pb.Mutation) {
	switch at := placeOf(m.Namespace, nil); {
	case m.Op == pb.MutationOp_MUTATION_OP_VALUE_PUT:
		v.know(at, &pb.Answer{Found: true, Value: m.Value})
	case m.Op == pb.MutationOp_MUTATION_OP_CLEAR && !v.isMap():
		v.know(at, absent)
	case m.Op == pb.MutationOp_MUTATION_OP_MAP_PUT, m.Op == pb.MutationOp_MUTATION_OP_MAP_REMOVE:
		for _, e := range m.Entries {
			found := m.Op == pb.MutationOp_MUTATION_OP_MAP_PUT
			v.know(placeOf(m.Namespace, e.UserKey), &pb.Answer{Found: found, Null: e.Null, Value: e.Value})
		}
	case m.Op == pb.MutationOp_MUTATION_OP_ADD:
		v.know(at, v.added(v.known(at), m.Elements))
	default:
		v.opaque, v.first, v.others = true, nil, nil
	}
	if !v.absorb(m) {
		v.writes, v.key.Mutations = append(v.writes, m), append(v.key.Mutations, m)
	}
}

// added returns the result of a count or an integer sum after an add, or nil if only the shard can tell.
// So a running total costs a busy key one read per batch.
func (v *view) added(before *pb.Answer, elements [][]byte) *pb.Answer {
	sums := v.Function == "sum" && v.ValueType == keygroup.Int64
	if before == nil || !sums && v.Function != "count" || v.TTL != nil && (v.TTL.ReturnExpired || v.TTL.EventTime) {
		return nil
	}
	const sign = 1 << 63
	var total int64
	if before.Found {
		total = int64(binary.BigEndian.Uint64(before.Value) ^ sign)
	}
	for _, e := range elements {
		n := int64(1)
		if sums && len(e) == 8 {
			n = int64(binary.BigEndian.Uint64(e) ^ sign)
		}
		if (total+n < total) != (n < 0) {
			return nil
		}
		total += n
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(total)^sign)
	return &pb.Answer{Found: before.Found || len(elements) > 0, Value: value}
}

// absorb makes the last write do what m does too, where no reader can tell.
func (v *view) absorb(m *pb.Mutation) bool {
	if len(v.writes) == 0 || v.Feed != nil || m.EventTimeMs != nil {
		return false
	}
	switch last := v.writes[len(v.writes)-1]; {
	case last.Op != m.Op, last.EventTimeMs != nil, placeOf(last.Namespace, nil) != placeOf(m.Namespace, nil):
		return false
	case m.Op == pb.MutationOp_MUTATION_OP_VALUE_PUT:
		last.Value = m.Value
	case m.Op == pb.MutationOp_MUTATION_OP_TIMER_SET && last.GetTimeMs() == m.GetTimeMs():
		last.Partition = m.Partition
	case m.Op == pb.MutationOp_MUTATION_OP_ADD && len(last.Elements)+len(m.Elements) <= maxFolded:
		last.Elements = slices.Concat(last.Elements, m.Elements)
	default:
		return false
	}
	return true
}

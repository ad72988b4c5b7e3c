package txn

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

// readOwn answers a query of the task's key (TN2).
func (c *call) readOwn(v *view, q *pb.Query) (a *pb.Answer, err error) {
	at := placeOf(q.Namespace, q.UserKey)
	switch {
	case v.isPoint(q):
		if a = v.known(at); a == nil {
			a, err = c.readPoint(v, q, at)
		}
	case q.Kind == pb.QueryKind_QUERY_KIND_GET:
		if a = v.known(at); a == nil {
			a, err = c.readTentative(v, q, len(v.writes))
		}
	default:
		return c.readTentative(v, q, len(v.writes))
	}
	if err != nil {
		return nil, err
	}
	v.know(at, a)
	// A codec may return these bytes to a function that changes them.
	return &pb.Answer{Found: a.Found, Null: a.Null, Value: slices.Clone(a.Value)}, nil
}

// readPoint reads a value or map entry that the batch has not used yet. What an unsettled batch writes is taken
// for stored, on the condition that it will be. So a busy key does not stop the pipeline.
func (c *call) readPoint(v *view, q *pb.Query, at place) (a *pb.Answer, err error) {
	for _, b := range slices.Backward(c.runner.Host.Unsettled()) {
		if earlier := b.byKey[string(q.Key)].viewOf(q.State); earlier != nil && len(earlier.writes) > 0 {
			if earlier.opaque || v.inEventTime() { // a late write is expired at once
				c.runner.settle = true
				break
			}
			if a = earlier.known(at); a != nil {
				break
			}
		}
	}
	if a == nil {
		q.Kind = pb.QueryKind_QUERY_KIND_GET
		if a, err = c.fetch(c.key.Group, q); err != nil {
			return nil, err
		}
	}
	p := &pb.Precondition{State: q.State, Key: q.Key, Namespace: q.Namespace, HasUserKey: v.isMap(), UserKey: q.UserKey}
	switch {
	case !a.Found:
		p.Kind = pb.PreconditionKind_PRECONDITION_KIND_ABSENT
	case a.Null:
		p.Kind = pb.PreconditionKind_PRECONDITION_KIND_NULL
	case a.Version != 0:
		p.Kind, p.Version = pb.PreconditionKind_PRECONDITION_KIND_VERSION, a.Version
	default:
		p.Kind, p.Value = pb.PreconditionKind_PRECONDITION_KIND_EQUAL, a.Value
	}
	c.key.Preconditions = append(c.key.Preconditions, p)
	return a, nil
}

// readTentative has the shard answer as if the first writes of the view had been applied.
func (c *call) readTentative(v *view, q *pb.Query, writes int) (*pb.Answer, error) {
	for _, b := range c.runner.Host.Unsettled() {
		if earlier := b.byKey[string(q.Key)].viewOf(q.State); earlier != nil && len(earlier.writes) > 0 {
			c.runner.settle = true
		}
	}
	// A copy, because an attempt that the client has given up may still be encoding the query.
	q.Tentative = proto.CloneOf(&pb.Tentative{Mutations: v.writes[:writes]})
	a, err := c.fetch(c.key.Group, q)
	if err == nil && !slices.Contains(v.readSets, string(a.ReadSet)) {
		v.readSets = append(v.readSets, string(a.ReadSet))
		c.key.Preconditions = append(c.key.Preconditions, &pb.Precondition{State: q.State, Key: q.Key,
			Kind: pb.PreconditionKind_PRECONDITION_KIND_UNCHANGED, Value: a.ReadSet})
	}
	return a, err
}

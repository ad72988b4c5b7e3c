package keel

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// shunReplica is how long reads avoid a node that did not answer one.
const shunReplica = 10 * time.Second

type replicaReadKey struct{}

// ReadFromAnyReplica returns a context whose keyed reads and scans are spread over the
// replicas. They stay linearizable: a follower first asks the leader how far it must be.
func ReadFromAnyReplica(ctx context.Context) context.Context {
	return context.WithValue(ctx, replicaReadKey{}, &keelstatepb.ReplicaRead{})
}

// ReadAtMostStale is ReadFromAnyReplica, but an answer may lack the writes of the last d.
// Two such reads may go back in time by up to d.
func ReadAtMostStale(ctx context.Context, d time.Duration) context.Context {
	ms := uint32(min(max(d.Milliseconds(), 0), math.MaxUint32))
	return context.WithValue(ctx, replicaReadKey{}, &keelstatepb.ReplicaRead{Bound: &keelstatepb.ReplicaRead_MaxStalenessMs{MaxStalenessMs: ms}})
}

// ReadAtLeast is ReadFromAnyReplica, but a replica of the token's shard that has reached the
// token answers at once, even without a quorum. Keys of other shards are read linearizably.
func ReadAtLeast(ctx context.Context, t Token) context.Context {
	at := &keelstatepb.Token{Incarnation: t.Incarnation, Shard: t.Shard, Birth: t.Birth, Sequence: t.Sequence}
	return context.WithValue(ctx, replicaReadKey{}, &keelstatepb.ReplicaRead{Bound: &keelstatepb.ReplicaRead_AtLeast{AtLeast: at}})
}

// ParseToken reads what Token.String has written.
func ParseToken(text string) (t Token, err error) {
	if _, err := fmt.Sscanf(text, "%d.%d.%x.%d.%d", &t.Incarnation, &t.Shard, &t.Birth, &t.Sequence, &t.Barrier); err != nil || t.String() != text {
		return Token{}, invalid("token", fmt.Sprintf("%q is not a token; copy it from the result of a write", text))
	}
	return t, nil
}

// atLeader undoes the functions above.
func atLeader(ctx context.Context) context.Context {
	return context.WithValue(ctx, replicaReadKey{}, nil)
}

// replicaRead returns nil for a read at the leader.
func replicaRead(ctx context.Context) *keelstatepb.ReplicaRead {
	r, _ := ctx.Value(replicaReadKey{}).(*keelstatepb.ReplicaRead)
	return r
}

// routeRead routes one attempt of a read. Where any replica may answer, attempts alternate
// between a random one and the leader, which alone can answer some reads.
func (c *Client) routeRead(ctx context.Context, groups keygroup.Range, attempt int) (route, error) {
	r, err := c.routeTo(groups)
	if err != nil || attempt%2 == 1 || replicaRead(ctx) == nil || len(r.topo.replicas[r.shard]) == 0 {
		return r, err
	}
	replicas := r.topo.replicas[r.shard]
	node := replicas[rand.IntN(len(replicas))]
	if since, ok := c.shunned.Load(node); ok && time.Since(since.(time.Time)) < shunReplica {
		return r, nil
	}
	if path := c.paths.Use(node); path != "" {
		r.node, r.address = node, path
	}
	return r, nil
}

// noteRead learns from an attempt who leads, or which replica to avoid.
func (c *Client) noteRead(ctx context.Context, shard uint64, node string, e *Error) {
	switch anyReplica := replicaRead(ctx) != nil; {
	case !anyReplica && e == nil:
		c.answered(shard, node)
	case anyReplica && e != nil && ctx.Err() == nil && (e.Code == codeUnavailable || e.Code == codeDeadline):
		c.shunned.Store(node, time.Now())
	}
}

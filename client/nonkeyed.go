package keel

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// ErrCompacted says that a node no longer has the changes after a revision.
var ErrCompacted error = base.ErrCompacted

// Revision is a point in a cluster's total order of writes to broadcast maps and
// operator lists. Numbers grow, with gaps, also across a rollback. The zero value is
// no revision, and an empty Cluster means the client's.
type Revision struct {
	Cluster string
	Number  uint64
}

// String is NUMBER@CLUSTER, which ParseRevision reads.
func (r Revision) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%d@%s", r.Number, r.Cluster), "@")
}

// ParseRevision reads NUMBER or NUMBER@CLUSTER.
func ParseRevision(text string) (Revision, error) {
	digits, cluster, _ := strings.Cut(strings.TrimSpace(text), "@")
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return Revision{}, invalid("revision", fmt.Sprintf("%q is not NUMBER or NUMBER@CLUSTER", text))
	}
	return Revision{Cluster: strings.ToValidUTF8(cluster, "?"), Number: number}, nil
}

func (r Revision) message() *keelstatepb.Revision {
	return &keelstatepb.Revision{Cluster: r.Cluster, Number: r.Number}
}

// sawPosition notes an answer, so that no later read shows anything older, and no
// later keyed write falls into a checkpoint that lacks what the answer showed.
func (c *Client) sawPosition(p *keelstatepb.NonKeyedPosition) Revision {
	r := Revision{Cluster: p.GetRevision().GetCluster(), Number: p.GetRevision().GetNumber()}
	raise(&c.nonKeyedSeen, r.Number)
	c.sawBarrier(p.GetBarrier())
	return r
}

// maxNonKeyedName is the limit for the name of a broadcast map or an operator list.
const maxNonKeyedName = 255

// tooOld explains the answer of a node whose build has no non-keyed state.
func tooOld(err error) error {
	if !errors.Is(err, ErrUnsupported) {
		return err
	}
	return NewError(ErrPrecondition, OutcomeNotApplied, "cluster_version",
		"broadcast and operator state need cluster version 2; upgrade every node, then run: keelctl cluster upgrade finalize")
}

func (c *Client) callNonKeyed(ctx context.Context, f func(context.Context, keelstatepb.NonKeyedClient) error) error {
	return tooOld(c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return f(ctx, keelstatepb.NewNonKeyedClient(conn))
	}))
}

// readNonKeyed runs a read on the first node that can answer it.
func (c *Client) readNonKeyed(ctx context.Context, name string, f func(context.Context, keelstatepb.NonKeyedClient) (*keelstatepb.NonKeyedPosition, error)) (Revision, error) {
	if err := checkName("name", name, maxNonKeyedName); err != nil && name != "" { // some reads have none
		return Revision{}, err
	}
	var at *keelstatepb.NonKeyedPosition
	during := c.era.Load()
	err := c.callNonKeyed(ctx, func(ctx context.Context, api keelstatepb.NonKeyedClient) (err error) {
		at, err = f(ctx, api)
		return err
	})
	if err != nil {
		return Revision{}, harmless(err)
	}
	if at != nil && at.Incarnation != nil {
		during.saw(at.GetIncarnation())
	}
	return c.sawPosition(at), nil
}

// maxNonKeyedMessage is well above the cluster's limit for one write, which names the
// exact field, and below the transport's, whose refusal has an unknown outcome.
const maxNonKeyedMessage = 8 << 20

// writeNonKeyed applies a write exactly once. A session has one such write open at a
// time, so the cluster remembers only its newest.
func (c *Client) writeNonKeyed(ctx context.Context, r *keelstatepb.NonKeyedWriteRequest) (Revision, error) {
	if err := checkName("name", r.GetState().GetName(), maxNonKeyedName); err != nil {
		return Revision{}, err
	}
	if proto.Size(r) > maxNonKeyedMessage {
		return Revision{}, tooLarge("entries", "one write has at most 2 MiB, and one value 1 MiB; split it")
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	during := c.era.Load()
	at, err := c.sendNonKeyed(ctx, r, during)
	if err == nil {
		return at, nil
	}
	e := *c.explain(ctx, during, asError(err))
	if e.Code == codeIncarnation { // callers may test for either
		e.cause = fmt.Errorf("%w: %w", e.cause, ErrSessionEnded)
	}
	c.report(during, &e)
	return Revision{}, &e
}

func (c *Client) sendNonKeyed(ctx context.Context, r *keelstatepb.NonKeyedWriteRequest, during *era) (Revision, error) {
	s, err := c.sessionFor(ctx, during)
	if err != nil {
		return Revision{}, err
	}
	select {
	case s.nonKeyedTurn <- struct{}{}:
		defer func() { <-s.nonKeyedTurn }()
	case <-ctx.Done():
		return Revision{}, deadlineError(ctx.Err(), OutcomeNotApplied)
	}
	s.nonKeyedSequence++
	r.Session, r.Sequence = s.id, s.nonKeyedSequence
	var at *keelstatepb.NonKeyedPosition
	err = c.callNonKeyed(ctx, func(ctx context.Context, api keelstatepb.NonKeyedClient) (err error) {
		at, err = api.Write(ctx, r)
		return err
	})
	if errors.Is(err, ErrSessionEnded) {
		s.end(newError(ErrSessionEnded, OutcomeNotApplied, asError(err).Hint))
	}
	if err != nil {
		return Revision{}, err
	}
	return c.sawPosition(at), nil
}

// WaitForRevision returns once a node has reached r, such as the revision of another
// client's write. All later reads of this client show at least r. A revision from
// before a rollback is ErrIncarnation, and one of another cluster ErrConflict.
func (c *Client) WaitForRevision(ctx context.Context, r Revision) (Revision, error) {
	return c.readNonKeyed(ctx, "", func(ctx context.Context, api keelstatepb.NonKeyedClient) (*keelstatepb.NonKeyedPosition, error) {
		return api.WaitForRevision(ctx, &keelstatepb.Freshness{Seen: c.nonKeyedSeen.Load(), AtLeast: r.message()})
	})
}

// NonKeyedState describes a broadcast map or an operator list.
type NonKeyedState struct {
	Name string
	// Distribution and Parallelism are zero for a broadcast map, and KeyType for an
	// operator list.
	Distribution       Distribution
	Parallelism        int
	KeyType, ValueType Type
	// Entries counts entries or elements; Bytes is its share of the cluster's limit.
	Entries, Bytes int
}

func (c *Client) listNonKeyed(ctx context.Context, name string, opts []ReadOption) ([]*keelstatepb.NonKeyedInfo, error) {
	var got *keelstatepb.ListNonKeyedResponse
	_, err := c.readNonKeyed(ctx, name, func(ctx context.Context, api keelstatepb.NonKeyedClient) (_ *keelstatepb.NonKeyedPosition, err error) {
		got, err = api.List(ctx, &keelstatepb.ListNonKeyedRequest{Name: name, Freshness: c.freshness(opts)})
		return got.GetPosition(), err
	})
	return got.GetStates(), err
}

// NonKeyedStates describes the broadcast maps and operator lists of a name, or all
// for an empty one.
func (c *Client) NonKeyedStates(ctx context.Context, name string, opts ...ReadOption) ([]NonKeyedState, error) {
	states, err := c.listNonKeyed(ctx, name, opts)
	if err != nil {
		return nil, err
	}
	var out []NonKeyedState
	for _, i := range states {
		s := NonKeyedState{Name: i.GetState().GetName(), Parallelism: int(i.GetParallelism()), Entries: int(i.GetEntries()), Bytes: int(i.GetBytes())}
		if s.ValueType, err = ParseType(i.GetState().GetValueType()); err != nil {
			return nil, err
		}
		if kind := i.GetState().GetKind(); kind != broadcastKind {
			s.Distribution = Distribution(kind)
		} else if s.KeyType, err = ParseType(i.GetState().GetKeyType()); err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, nil
}

// ReadOption asks for more than a read of broadcast state gives by default: the memory
// of one node, never older than what this client has written or read.
type ReadOption func(*keelstatepb.Freshness)

// AtLeast makes a read wait for a revision, as WaitForRevision does.
func AtLeast(r Revision) ReadOption {
	return func(f *keelstatepb.Freshness) { f.AtLeast = r.message() }
}

// Linearizable makes a read show every write acknowledged before it. It needs a quorum.
func Linearizable() ReadOption { return func(f *keelstatepb.Freshness) { f.Linearizable = true } }

func (c *Client) freshness(opts []ReadOption) *keelstatepb.Freshness {
	f := &keelstatepb.Freshness{Seen: c.nonKeyedSeen.Load()}
	for _, o := range opts {
		o(f)
	}
	return f
}

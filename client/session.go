package keel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// session is the client's identity towards the shards: under its numbers every
// write is applied at most once (KC1). It is opened with the first write and
// kept alive until the client is closed or the cluster says that it has ended.
type session struct {
	client *Client
	id     uint64
	lease  time.Duration
	ctx    context.Context // ends with the session
	cancel context.CancelFunc
	number atomic.Uint64 // newest request number given
	// incarnation is the only one in which the session's writes can apply.
	incarnation uint64
	// nonKeyedTurn holds one token for who owns nonKeyedSequence.
	nonKeyedTurn     chan struct{}
	nonKeyedSequence uint64
	// remap has one slot: a value asks to compare the lanes with the shard map.
	remap chan struct{}

	mu struct {
		sync.Mutex
		lanes map[uint64]*lane // by shard
		ended *Error           // why, nil while it lives
		// remapped is closed and replaced after each such comparison.
		remapped chan struct{}
	}
}

// currentSession returns the session, opening one if there is none.
func (c *Client) currentSession(ctx context.Context) (*session, error) {
	for {
		c.mu.Lock()
		s, opening := c.mu.session, c.mu.opening
		switch {
		case c.mu.closed:
			c.mu.Unlock()
			return nil, newError(ErrClosed, OutcomeNotApplied, "")
		case s != nil:
			c.mu.Unlock()
			return s, nil
		case c.mu.over != nil:
			over := c.mu.over
			c.mu.Unlock()
			return nil, over
		case opening == nil:
			opening = make(chan struct{})
			c.mu.opening = opening
			c.mu.Unlock()
			return c.openSession(ctx, opening)
		}
		c.mu.Unlock()
		select {
		case <-opening: // look again: that caller may have given up
		case <-ctx.Done():
			return nil, deadlineError(ctx.Err(), OutcomeNotApplied)
		}
	}
}

func (c *Client) openSession(ctx context.Context, opening chan struct{}) (*session, error) {
	var got *keelstatepb.Session
	// A session whose answer was lost runs out by its lease.
	err := c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		got, err = keelstatepb.NewClusterClient(conn).OpenSession(ctx,
			&keelstatepb.OpenSessionRequest{LeaseMs: uint32(c.opts.lease.Milliseconds())})
		return err
	})
	var incarnation uint64
	if err == nil {
		incarnation, err = c.incarnationAt(ctx, got.GetRevision())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.opening = nil
	close(opening)
	if err != nil {
		return nil, harmless(err)
	}
	if c.mu.closed {
		return nil, newError(ErrClosed, OutcomeNotApplied, "")
	}
	s := &session{client: c, id: got.GetId(), incarnation: incarnation, lease: time.Duration(got.GetLeaseMs()) * time.Millisecond}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	s.nonKeyedTurn = make(chan struct{}, 1)
	s.mu.lanes = make(map[uint64]*lane)
	s.remap, s.mu.remapped = make(chan struct{}, 1), make(chan struct{})
	c.mu.session = s
	c.sawRevision(got.GetRevision())
	c.wg.Add(3)
	go s.followMap()
	go s.keepAlive()
	go s.watchdog()
	return s, nil
}

// incarnationAt returns the cluster's incarnation at a revision, or a later one. If it is
// a later one, a session opened at that revision has ended and applies nothing.
func (c *Client) incarnationAt(ctx context.Context, revision uint64) (incarnation uint64, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		t, err := keelstatepb.NewClusterClient(conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{MinRevision: revision})
		incarnation = t.GetIncarnation()
		if known := c.topo.Load(); err == nil && known != nil && known.incarnation < incarnation {
			return c.learn(t) // so that reads accept the session's tokens
		}
		return err
	})
	return incarnation, err
}

// keepAlive renews the lease three times per lease until the session ends.
func (s *session) keepAlive() {
	defer s.client.wg.Done()
	for pause(s.ctx, max(s.lease/3, 10*time.Millisecond)) {
		ctx, cancel := context.WithTimeout(s.ctx, max(s.lease/3, time.Second))
		err := s.client.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := keelstatepb.NewClusterClient(conn).KeepAliveSession(ctx, &keelstatepb.KeepAliveSessionRequest{Id: s.id})
			return err
		}, withoutBudget)
		cancel()
		switch {
		case err == nil || s.ctx.Err() != nil:
		case asError(err).Code == codeSessionEnded:
			s.end(asError(err))
		default:
			// A write finds out whether the lease ran out; nothing is lost by
			// trying again until then.
			s.client.opts.log.Warn("keeping the session alive failed", "session", s.id, "error", err)
		}
	}
}

// watchdog takes requests back from nodes that keep them without an answer.
func (s *session) watchdog() {
	defer s.client.wg.Done()
	limit := s.client.opts.attemptTimeout
	for pause(s.ctx, limit/4) {
		for _, l := range s.allLanes() {
			l.takeBack(time.Now().Add(-limit), false)
		}
	}
}

func (s *session) allLanes() []*lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*lane, 0, len(s.mu.lanes))
	for _, l := range s.mu.lanes {
		out = append(out, l)
	}
	return out
}

// lane returns the lane of a key group; nil with the reason once the session ended.
// After a change of the shard map it waits until the open writes are rerouted.
func (s *session) lane(ctx context.Context, g keygroup.Group) (*lane, *Error) {
	for {
		s.mu.Lock()
		if why := s.mu.ended; why != nil {
			s.mu.Unlock()
			return nil, why
		}
		e, _ := s.client.topo.Load().table.Find(g)
		l, remapped := s.laneLocked(e), s.mu.remapped
		s.mu.Unlock()
		if l != nil {
			return l, nil
		}
		s.mapChanged()
		select {
		case <-remapped:
		case <-s.ctx.Done():
		case <-ctx.Done():
			return nil, deadlineError(ctx.Err(), OutcomeNotApplied)
		}
	}
}

// laneLocked finds or makes the lane of a shard. It is nil while a lane of an older
// shard map is in the way: lanes never overlap.
func (s *session) laneLocked(e keygroup.Entry) *lane {
	if l := s.mu.lanes[uint64(e.Shard)]; l != nil && l.rng == e.Range {
		return l
	}
	for _, l := range s.mu.lanes {
		if l.shard == uint64(e.Shard) || l.rng.Lo < e.Range.Hi && e.Range.Lo < l.rng.Hi {
			return nil
		}
	}
	l := newLane(s, e)
	s.mu.lanes[l.shard] = l
	return l
}

// newLeader tells the lane of a shard, if there is one, that a node leads it.
func (s *session) newLeader(shard uint64, node string) {
	s.mu.Lock()
	l := s.mu.lanes[shard]
	s.mu.Unlock()
	if l != nil {
		l.newLeader(node)
	}
}

// overError is what a client with one session says once that has ended.
func overError(why *Error) *Error {
	e := newError(ErrSessionEnded, OutcomeNotApplied, "the client has one session only, which has ended; begin again with a new client")
	if why.Hint != "" {
		e.Hint += ": " + why.Hint
	}
	e.Retryable = false
	return e
}

// end ends the session for good: what is open fails, with an unknown outcome
// if it may have been applied, and later calls get a new session (KC4).
func (s *session) end(why *Error) {
	s.mu.Lock()
	if s.mu.ended != nil {
		s.mu.Unlock()
		return
	}
	s.mu.ended = why
	s.mu.Unlock()
	s.cancel()
	c := s.client
	c.mu.Lock()
	if c.mu.session == s {
		c.mu.session = nil
		if c.opts.oneSession {
			c.mu.over = overError(why)
		}
	}
	c.mu.Unlock()
	for _, l := range s.allLanes() {
		l.end(why)
	}
}

package keel

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/client/internal/paths"
)

// Client is a connection to a cluster. Make one per process and close it.
type Client struct {
	// shunned holds, by node id, when a replica last failed to answer a read.
	shunned sync.Map
	// joinBuffers has as keys those in event time that may hold records.
	joinBuffers sync.Map

	opts      options
	endpoints []string
	ctx       context.Context // ends at Close
	cancel    context.CancelFunc
	wg        sync.WaitGroup // every goroutine of the client
	ready     chan struct{}  // closed with the first topology
	topo      atomic.Pointer[topology]
	era       atomic.Pointer[era]
	// revision is the newest metadata revision, and barrier the newest
	// checkpoint barrier, that any answer has named.
	revision atomic.Uint64
	barrier  atomic.Uint64
	// nonKeyedSeen is the newest revision of non-keyed state in any answer.
	nonKeyedSeen atomic.Uint64
	refreshing   atomic.Bool
	budget       *budget
	bytes        *semaphore.Weighted // of open writes
	paths        *paths.Finder
	metrics      *observe.Metrics // nil if none are recorded

	mu struct {
		sync.Mutex
		closed  bool
		nodes   map[string]*node     // by address
		leaders map[uint64]string    // shard -> node id, newest belief
		turn    map[uint64]int       // shard -> replica asked last, where no leader is known
		session *session             // nil before the first write and after an end
		over    *Error               // why the one session has ended (WithOneSession)
		opening chan struct{}        // closed when the session being opened is there or failed
		lastErr error                // why the topology could not be learned
		silent  map[string]time.Time // address -> when it last failed to answer
		denials int                  // topology watches in a row that were denied
		denied  chan struct{}        // closed and replaced when all endpoints have denied one
		unwatch context.CancelFunc   // moves the topology watch to the next node

		contact     map[string]string // address -> why its last attempt failed, or ""
		saidWaiting time.Time
	}
}

// Open makes a client of the cluster that any of the endpoints (host:port)
// belongs to. It does not wait for a connection: Ready does, and so does every
// call. An endpoint that is no address, or none at all, is ErrInvalid.
func Open(ctx context.Context, endpoints []string, opts ...Option) (*Client, error) {
	if len(endpoints) == 0 {
		return nil, invalid("endpoints", "give at least one host:port")
	}
	if err := ctx.Err(); err != nil {
		return nil, deadlineError(err, OutcomeNotApplied)
	}
	c := &Client{opts: defaults(), endpoints: append([]string(nil), endpoints...), ready: make(chan struct{})}
	for _, o := range opts {
		o(&c.opts)
	}
	for i, e := range c.endpoints {
		c.endpoints[i] = strings.TrimSpace(e)
		if err := c.opts.checkEndpoint(fmt.Sprintf("endpoints[%d]", i), c.endpoints[i]); err != nil {
			return nil, err
		}
	}
	if err := c.opts.openCerts(); err != nil {
		return nil, err
	}
	var err error
	if c.metrics, err = observe.New(c.opts.meters); err != nil {
		return nil, invalid("options", "the meter provider refuses the client's metrics: "+err.Error())
	}
	c.era.Store(&era{})
	c.mu.denied = make(chan struct{})
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.budget = newBudget(c.opts.retryRatio, c.opts.retryFloor)
	c.bytes = semaphore.NewWeighted(c.opts.maxBytes)
	c.mu.nodes = make(map[string]*node)
	c.mu.leaders = make(map[uint64]string)
	c.mu.turn = make(map[uint64]int)
	c.mu.silent = make(map[string]time.Time)
	c.mu.contact = make(map[string]string)
	c.mu.unwatch = func() {}
	c.paths = paths.New(c.ctx, pathHost{c}, c.endpoints)
	c.metrics.Detours(c.paths.Detours)
	c.wg.Add(1 + len(c.endpoints))
	for _, endpoint := range c.endpoints[1:] {
		go c.greet(endpoint)
	}
	go c.follow()
	go c.checkMembers()
	return c, nil
}

// Ready waits until the client knows the cluster. If the context ends first the
// error says what kept it, for example ErrNotFounded. If every endpoint denies
// the client, it fails without waiting.
func (c *Client) Ready(ctx context.Context) error {
	if c.topo.Load() != nil && c.ctx.Err() == nil { // without the locks of a select
		return nil
	}
	var denied chan struct{}
	if c.topo.Load() == nil {
		c.mu.Lock()
		denied = c.mu.denied
		c.mu.Unlock()
	}
	for {
		select {
		case <-c.ready:
			return nil
		case <-c.ctx.Done():
			return newError(ErrClosed, OutcomeNotApplied, "")
		case <-time.After(patience):
			c.sayWaiting(c.whyNotReady())
			continue
		case <-denied:
		case <-ctx.Done():
		}
		if e := c.whyNotReady(); e != nil {
			return c.withContacts(e)
		}
		if ctx.Err() == nil {
			return nil // a topology has arrived since the denial
		}
		return c.withContacts(deadlineError(ctx.Err(), OutcomeNotApplied).at(c.endpoints[0]))
	}
}

// whyNotReady is the last failure to learn the topology, or nil.
func (c *Client) whyNotReady() *Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.lastErr == nil {
		return nil
	}
	return asError(harmless(c.mu.lastErr))
}

// farewell is the longest that Close tells the cluster goodbye: a session that it
// could not end runs out by its lease.
const farewell = 2 * time.Second

// Close ends the session and every goroutine of the client. Open calls end with
// an error that says what is known of them. The farewell to the cluster takes two
// seconds at most, and no longer than the context; if no node answers in that
// time, Close returns an error, and the session runs out by its lease. The client
// is closed in any case.
func (c *Client) Close(ctx context.Context) error {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return nil
	}
	s := c.mu.session
	c.mu.Unlock()
	var err error
	if s != nil {
		s.end(newError(ErrClosed, OutcomeNotApplied, ""))
		bye, cancel := context.WithTimeout(ctx, farewell)
		err = c.Call(bye, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := keelstatepb.NewClusterClient(conn).CloseSession(ctx, &keelstatepb.CloseSessionRequest{Id: s.id})
			return err
		})
		cancel()
	}
	c.mu.Lock()
	c.mu.closed = true
	nodes, late := c.mu.nodes, c.mu.session
	c.mu.nodes = make(map[string]*node)
	c.mu.Unlock()
	if late != nil { // opened meanwhile; its lease runs out
		late.end(newError(ErrClosed, OutcomeNotApplied, ""))
	}
	c.cancel()
	for _, n := range nodes {
		if e := n.conn.Close(); e != nil {
			err = errors.Join(err, fmt.Errorf("closing the connection to %s: %w", n.address, e))
		}
	}
	c.wg.Wait()
	c.metrics.Detours(func() int { return 0 })
	return err
}

// start reserves a goroutine of the client; false after Close has begun.
func (c *Client) start() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return false
	}
	c.wg.Add(1)
	return true
}

// note keeps why the topology could not be learned, for Ready.
func (c *Client) note(address string, err error) {
	if err == nil || c.ctx.Err() != nil {
		return
	}
	c.noteContact(address, err)
	e := fromNode(address, err)
	c.redialAfter(address, e)
	c.opts.log.Debug("watching the topology ended", "error", e)
	c.mu.Lock()
	c.mu.lastErr = e
	c.noteDenialLocked(e)
	c.mu.Unlock()
}

func (c *Client) sawRevision(r uint64) { raise(&c.revision, r) }

func (c *Client) sawBarrier(b uint64) { raise(&c.barrier, b) }

// raise makes n at least to.
func raise(n *atomic.Uint64, to uint64) {
	for old := n.Load(); to > old && !n.CompareAndSwap(old, to); old = n.Load() {
	}
}

// Topology returns the cluster as the client knows it, after Ready.
func (c *Client) Topology(ctx context.Context) (*keelstatepb.Topology, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	// Callers go without a feature if the version is too low, so it must not come from a node that lags.
	if t, seen := c.topo.Load(), c.revision.Load(); t.raw.GetClusterVersion() < 5 && t.revision < seen {
		if err := c.learnRevision(ctx, seen); err != nil {
			return nil, err
		}
	}
	return c.topo.Load().raw, nil
}

package keel

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// checkMembers asks the nodes in turn for the topology, because the watched node may
// be removed or cut off and still keep its stream open. It also releases what the
// client holds for nodes and shards that are gone.
func (c *Client) checkMembers() {
	defer c.wg.Done()
	var gone []*node
	for turn := 0; pause(c.ctx, c.opts.memberCheck); turn++ {
		if c.topo.Load() == nil {
			continue
		}
		c.opts.reloadCerts()
		c.metrics.Detours(c.paths.Detours) // a node with one may have left
		addresses := c.candidates()
		t, err := c.askTopology(addresses[turn%len(addresses)])
		if err == nil && t.GetRevision() > c.topo.Load().revision && c.learn(t) == nil {
			c.mu.Lock()
			c.mu.unwatch()
			c.mu.Unlock()
		}
		gone = c.release(gone)
		c.paths.Review()
	}
}

func (c *Client) askTopology(address string) (*keelstatepb.Topology, error) {
	n, err := c.node(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	t, err := keelstatepb.NewClusterClient(n.conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{})
	if err != nil { // an answer proves little: a node without a quorum gives one too
		c.noteAnswer(address, err)
	} else {
		c.noteContact(address, nil)
	}
	return t, err
}

// release closes the connections to nodes that were already gone at the check before,
// which lets calls on them finish. It returns those that are newly gone.
func (c *Client) release(before []*node) (gone []*node) {
	t, known := c.topo.Load(), c.candidates()
	var members []string
	for id := range t.addresses {
		members = append(members, c.paths.Current(id))
	}
	c.mu.Lock()
	maps.DeleteFunc(c.mu.leaders, func(shard uint64, _ string) bool { return t.replicas[shard] == nil })
	maps.DeleteFunc(c.mu.turn, func(shard uint64, _ int) bool { return t.replicas[shard] == nil })
	maps.DeleteFunc(c.mu.silent, func(address string, _ time.Time) bool { return !slices.Contains(known, address) })
	maps.DeleteFunc(c.mu.contact, func(address, _ string) bool { return !slices.Contains(known, address) })
	nodes := maps.Clone(c.mu.nodes)
	c.mu.Unlock()
	for address, n := range nodes {
		switch {
		case slices.Contains(members, address), n.scans.Load() > 0:
		case slices.Contains(c.endpoints, address) && !n.carriedData(): // it may be a load balancer
		case slices.Contains(before, n):
			c.disconnect(n)
		default:
			gone = append(gone, n)
		}
	}
	return gone
}

func (n *node) carriedData() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.writes != nil || n.mu.reads != nil
}

// failPipes gives the requests on a connection a failure that calls for another attempt.
func (n *node) failPipes() {
	n.mu.Lock()
	writes, reads := n.mu.writes, n.mu.reads
	n.mu.Unlock()
	why := newError(ErrUnavailable, OutcomeUnknown, "the client has given the connection up")
	if writes != nil {
		writes.fail(why)
	}
	if reads != nil {
		reads.fail(why)
	}
}

func (c *Client) disconnect(n *node) {
	c.mu.Lock()
	closed := c.mu.nodes[n.address] != n // by Close, or by a search for a path
	if !closed {
		delete(c.mu.nodes, n.address)
	}
	c.mu.Unlock()
	if closed {
		return
	}
	n.failPipes()
	if err := n.conn.Close(); err != nil {
		c.opts.log.Debug("closing the connection to a removed node failed", "address", n.address, "error", err)
	}
}

// noteAnswer records whether an address served a call.
func (c *Client) noteAnswer(address string, err error) {
	c.noteContact(address, err)
	silent := false
	if err != nil {
		e := fromNode(address, err)
		silent = e.Code == codeUnavailable || e.Code == base.ErrNoQuorum.Reason || errors.Is(e, ErrDeadline)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if silent {
		c.mu.silent[address] = time.Now()
	} else {
		delete(c.mu.silent, address)
	}
}

// responsiveFirst lists the candidates, those that failed to answer last. Otherwise
// endpoints that are gone could use up the time of every session renewal.
func (c *Client) responsiveFirst() []string {
	addresses := c.candidates()
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.SortStableFunc(addresses, func(a, b string) int { return c.mu.silent[a].Compare(c.mu.silent[b]) })
	return addresses
}

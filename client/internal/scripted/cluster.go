// Package scripted is a cluster of fake nodes whose answers a test scripts. They share their shards, which
// keep sessions in the most naive way. The protocol suite and the Go client's own tests run against it.
//
// It must not know any client.
//
// Concurrency: a Cluster's lock guards its fields. Script and Scan run without it.
package scripted

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

// KeyGroups is the cluster's number of key groups.
const KeyGroups = 128

// Cluster is what the nodes share.
type Cluster struct {
	Nodes []*Node

	sync.Mutex
	ID string
	// Cuts are the first key groups of all shards but the first. Shards are numbered from 1.
	Cuts []uint32
	// Leader leads the first shard, and the following nodes the following shards.
	Leader                       int
	Epoch, Revision, Incarnation uint64
	Barrier                      uint64 // the newest that the shards have passed
	Founding                     bool   // there are no shards yet
	// Knows has the nodes whose answers to a single question for the topology stay at an older revision.
	Knows map[int]uint64
	// Edit changes the topology before a node tells it.
	Edit func(*keelstatepb.Topology)
	// Lagging, if set, is told to all who do not ask for a later revision.
	Lagging *keelstatepb.Topology
	// LeaseMs, if set, is granted in place of the lease that was asked for.
	LeaseMs uint32
	// Script decides about a write at a node; nil is the normal deed.
	Script func(node int, q *keelstatepb.WriteRequest) Deed
	// Read answers a read at the leader in place of the stored values; an error ends the stream.
	Read func(q *keelstatepb.ReadRequest) ([]*keelstatepb.Answer, error)
	// Scan serves a scan in place of the stored values.
	Scan func(node int, q *keelstatepb.ScanRequest, s grpc.ServerStreamingServer[keelstatepb.ScanPage]) error

	Sessions map[uint64]*Session // numbered from 1
	Writes   []*keelstatepb.WriteRequest
	Reached  []int // the node that each of Writes reached
	// Freshness is that of the latest read of broadcast state.
	Freshness *keelstatepb.Freshness
	// ReadRevision is the metadata revision of the latest keyed read.
	ReadRevision uint64
	// Violations are the rules that requests have broken, whatever the script.
	Violations []string

	declared []*keelstatepb.Declaration
	scanned  bool
	applied  []string            // the values of the mutations, in the order applied
	values   map[string][][]byte // the same by key
	changed  chan struct{}       // closed at a change of the topology
	hushed   bool                // the last change is not for watchers, those that begin later included
	cut      chan struct{}       // closed to break all write streams
}

// Node is one node. Register further services with its Server before Serve.
type Node struct {
	keelstatepb.UnimplementedStateServer
	keelstatepb.UnimplementedClusterServer
	Server *grpc.Server
	// Advertised is the node's address in the topology. The cluster's lock guards it.
	Advertised string

	cluster *Cluster
	index   int
}

// New returns a cluster of one shard, with a node for each advertised address.
func New(addresses ...string) *Cluster {
	c := &Cluster{ID: "fake", Epoch: 1, Revision: 1, Sessions: map[uint64]*Session{},
		values: map[string][][]byte{}, changed: make(chan struct{}), cut: make(chan struct{})}
	for i, address := range addresses {
		n := &Node{cluster: c, index: i, Advertised: address, Server: grpc.NewServer(grpc.MaxRecvMsgSize(16<<20),
			grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 1, PermitWithoutStream: true}),
			grpc.UnaryInterceptor(c.unary), grpc.StreamInterceptor(c.stream))}
		keelstatepb.RegisterStateServer(n.Server, n)
		keelstatepb.RegisterClusterServer(n.Server, n)
		keelstatepb.RegisterNonKeyedServer(n.Server, nonKeyed{node: n})
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// NodeID is the id of the node with an index.
func NodeID(index int) string { return fmt.Sprint("node", index) }

// Serve serves a listener in the background, until the node's Server stops.
func (n *Node) Serve(l net.Listener) { go func() { _ = n.Server.Serve(l) }() }

// Stop stops all nodes.
func (c *Cluster) Stop() {
	for _, n := range c.Nodes {
		n.Server.Stop()
	}
}

// With runs do under the lock.
func (c *Cluster) With(do func()) {
	c.Lock()
	defer c.Unlock()
	do()
}

// Change is With for a new revision; quiet keeps watchers uninformed.
func (c *Cluster) Change(quiet bool, do func()) {
	c.Lock()
	defer c.Unlock()
	do()
	c.Revision++
	if c.hushed = quiet; !quiet {
		close(c.changed)
		c.changed = make(chan struct{})
	}
}

// SetScript replaces the script.
func (c *Cluster) SetScript(s func(node int, q *keelstatepb.WriteRequest) Deed) {
	c.With(func() { c.Script = s })
}

// Seen returns what was applied and how many requests arrived.
func (c *Cluster) Seen() (applied []string, requests int) {
	c.Lock()
	defer c.Unlock()
	return slices.Clone(c.applied), len(c.Writes)
}

func (c *Cluster) violatedLocked(format string, args ...any) {
	c.Violations = append(c.Violations, fmt.Sprintf(format, args...))
}

func refusal(err error) error { return apierr.ToStatus(err).Err() }

func (c *Cluster) sameCluster(ctx context.Context, method string) error {
	c.Lock()
	defer c.Unlock()
	switch named := metadata.ValueFromIncomingContext(ctx, base.ClusterHeader); {
	case len(named) > 0 && named[0] != c.ID:
		return refusal(base.ErrIdentity)
	case len(named) == 0 && strings.Contains(method, ".State/"):
		c.violatedLocked("V1: %s came without the header %s", method, base.ClusterHeader)
	}
	return nil
}

func (c *Cluster) unary(ctx context.Context, q any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if err := c.sameCluster(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return next(ctx, q)
}

func (c *Cluster) stream(node any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if err := c.sameCluster(s.Context(), info.FullMethod); err != nil {
		return err
	}
	return next(node, s)
}

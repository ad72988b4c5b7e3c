//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/host"
	"github.com/keelstate/keelstate/tests/rescaler"
)

const (
	// mostShards is where a split needs a merge first.
	mostShards = 5
	// serveLimit is how long groups whose majority is up may take to serve.
	serveLimit = 30 * time.Second
)

// operator carries out one change. The errors of its methods are the product's, unless harness is set.
type operator struct {
	*Env
	ctx     context.Context
	giveUp  context.CancelFunc
	cluster rescaler.Cluster
	rnd     *rand.Rand
	// limit calls giveUp. It is nil while other faults may be in force.
	limit atomic.Pointer[time.Timer]
	// crashes ends all nodes as soon as an operation reports done.
	crashes bool
	// subjects are the nodes that get an empty disk.
	subjects []*host.Node
	// held start the nodes that it has killed.
	held    []func() error
	did     []string
	harness error
}

// do runs operations to their end, one after the other.
func (o *operator) do(requests ...*pb.RescaleRequest) error {
	for _, q := range requests {
		plan, err := o.cluster.Finish(o.ctx, q)
		if err != nil {
			return err
		}
		if plan.Operation == 0 {
			continue
		}
		o.renewLimit()
		if o.did = append(o.did, plan.Summary); o.crashes {
			if err := o.crashAll(); err != nil {
				return err
			}
		}
	}
	return nil
}

// reshape runs a split, merge or move. If the number of shards is against it, the opposite comes first.
func (o *operator) reshape(kind string) error {
	t, err := o.cluster.Topology(o.ctx)
	if err != nil {
		return err
	}
	switch {
	case kind == "split" && len(t.Shards) >= mostShards:
		err = o.merge()
	case kind == "merge" && len(t.Shards) == 1:
		err = o.split()
	}
	if err == nil {
		t, err = o.cluster.Topology(o.ctx)
	}
	if err != nil {
		return err
	}
	if q := rescaler.Draw(o.rnd, t, kind); q != nil {
		return o.do(q)
	}
	return nil
}

func (o *operator) split() error { return o.reshape("split") }
func (o *operator) merge() error { return o.reshape("merge") }
func (o *operator) move() error  { return o.reshape("move") }

func (o *operator) rebalance() error { return o.do(&pb.RescaleRequest{Kind: "rebalance"}) }

// raiseAndLowerReplication never goes below three, where one damaged disk would stop a shard (NE6).
func (o *operator) raiseAndLowerReplication() error {
	return o.do(&pb.RescaleRequest{Kind: "set-replication", Replication: replication + 1},
		&pb.RescaleRequest{Kind: "set-replication", Replication: replication})
}

func (o *operator) drain() error {
	id := o.one(o.rnd)[0].ID
	if err := o.do(&pb.RescaleRequest{Kind: "node-drain", Node: id}); err != nil {
		return err
	}
	t, err := o.cluster.Topology(o.ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(t.Shards, func(s *pb.Shard) bool { return rescaler.Holds(s, id) }) {
		return fmt.Errorf("the drained node %s has replicas", id)
	}
	return o.do(&pb.RescaleRequest{Kind: "node-undrain", Node: id}, &pb.RescaleRequest{Kind: "rebalance"})
}

func (o *operator) forSubjects(kind string) (err error) {
	for _, n := range o.subjects {
		q := &pb.RescaleRequest{Kind: kind, Node: n.ID}
		if kind == "node-add" {
			q.RaftAddress = n.Raft
		}
		if err == nil {
			err = o.do(q)
		}
	}
	return err
}

// shrink removes up to two nodes, which keep running.
func (o *operator) shrink() error {
	o.subjects = o.all(o.rnd)[:min(2, len(o.Fleet.Nodes)-replication)]
	return o.forSubjects("node-remove")
}

func (o *operator) grow() error {
	if err := o.forSubjects("node-add"); err != nil {
		return err
	}
	return o.rebalance()
}

func (o *operator) loseDisk() error {
	if o.subjects, o.harness = o.victim(o.rnd); o.harness != nil {
		return o.harness
	}
	return o.wipe()
}

func (o *operator) replace() error { return o.forSubjects("node-replace") }

func (o *operator) wipe() error {
	start := o.down(o.subjects...)
	for _, n := range o.subjects {
		o.harness = errors.Join(o.harness, n.Wipe())
	}
	return start()
}

// down kills nodes. They stay down until start is called, or the change is healed.
func (o *operator) down(nodes ...*host.Node) (start func() error) {
	release := o.holdDown(nodes)
	o.held = append(o.held, release)
	for _, n := range nodes { // so that none sees another die
		o.harness = errors.Join(o.harness, n.Pause())
	}
	for _, n := range nodes {
		o.harness = errors.Join(o.harness, n.Kill())
	}
	o.did = append(o.did, "kill -9 of "+list(names(nodes)))
	return func() error {
		o.harness = errors.Join(o.harness, release())
		return o.harness
	}
}

// crashAll is a power loss where the disks can have one.
func (o *operator) crashAll() error {
	start := o.down(o.Fleet.Nodes...)
	if o.Fleet.Nodes[0].Disk.Fault != nil {
		_, err := o.Fleet.PowerLoss(o.Fleet.Nodes, drawMode(o.rnd), o.rnd.Uint64())
		o.harness = errors.Join(o.harness, err)
	}
	return errors.Join(start(), o.serves())
}

// missMove keeps a voter down while its shard moves, and then loses the other one that stayed.
func (o *operator) missMove() error {
	t, err := o.cluster.Topology(o.ctx)
	if err != nil {
		return err
	}
	q := rescaler.Draw(o.rnd, t, "move")
	if q == nil {
		return nil
	}
	s := t.Shards[slices.IndexFunc(t.Shards, func(s *pb.Shard) bool { return s.Id == q.Shard })]
	stay := slices.DeleteFunc(o.all(o.rnd), func(n *host.Node) bool {
		return n.ID == q.From || !rescaler.Holds(s, n.ID)
	})
	start := o.down(stay[0])
	if err := o.do(q); err != nil {
		return err
	}
	// If the new voter still led when the old one returns, no election would be needed.
	restart := o.down(o.Fleet.Node(q.Node))
	o.down(stay[1])
	return errors.Join(start(), restart(), o.serves())
}

// loseZone rebalances first, because a drain may have put two replicas of a shard into one zone.
func (o *operator) loseZone() error {
	if err := o.rebalance(); err != nil {
		return err
	}
	t, err := o.cluster.Topology(o.ctx)
	if err != nil {
		return err
	}
	var lost []*host.Node
	drawn := t.Nodes[o.rnd.IntN(len(t.Nodes))]
	for _, n := range t.Nodes {
		if n == drawn || n.Zone != "" && n.Zone == drawn.Zone {
			lost = append(lost, o.Fleet.Node(n.Id))
		}
	}
	o.down(lost...)
	return o.serves()
}

// serves waits for a whole probe. A rollback beside the change rightly refuses one, so another follows.
func (o *operator) serves() error {
	ctx, cancel := context.WithTimeout(o.ctx, serveLimit)
	defer cancel()
	err := o.probe(ctx)
	for errors.Is(err, keel.ErrIncarnation) && ctx.Err() == nil {
		err = o.probe(ctx)
	}
	if err != nil {
		return fmt.Errorf("a group with a majority does not serve within %s after %q: %w", serveLimit, o.did, err)
	}
	return nil
}

// probe writes and reads keys in all shards. Its session needs the system group too.
func (o *operator) probe(ctx context.Context) error {
	client, err := keel.Open(ctx, o.cluster, keel.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	defer func() { _ = client.Close(o.ctx) }() // or its lease ends the session
	probe, err := keel.DeclareValue(ctx, client.Keyspace("jepsen-proof", keel.String.Type()), "proof", keel.Int64)
	if err != nil {
		return err
	}
	writes, reads := client.Batch(), client.ReadBatch()
	for i := range int64(256) {
		writes.Add(probe.SetOp(fmt.Sprint(i), i))
		probe.Queue(reads, fmt.Sprint(i))
	}
	if _, err := writes.Commit(ctx); err != nil {
		return err
	}
	return reads.Do(ctx)
}

package cluster

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// Version is the version of this build, set by the linker.
var Version = "dev"

// serveAdmin registers the node-level calls that serve administration.
func (n *Node) serveAdmin() {
	t := n.transport
	t.Handle(methodLeaders, n.serveLeaders)
	t.Handle(methodRejoin, n.serveRejoin)
	t.Handle(methodProgress, n.serveProgress)
	t.Handle(methodHello, func(context.Context, base.NodeID, []byte) ([]byte, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.mu.draining || n.mu.closed {
			return nil, base.ErrShuttingDown
		}
		if why := n.disk.Sick(); why != "" {
			return nil, fmt.Errorf("%s: %w", why, base.ErrDiskFull)
		}
		return nil, nil
	})
	t.Handle(methodStatus, func(ctx context.Context, _ base.NodeID, _ []byte) ([]byte, error) {
		st, err := n.NodeStatus(ctx)
		return jsonReply(st, err)
	})
	onShard := func(method uint8, f func(context.Context, *replica.Replica, replica.Request) (any, error)) {
		t.Handle(method, func(ctx context.Context, _ base.NodeID, req []byte) ([]byte, error) {
			var q replica.Request
			if err := json.Unmarshal(req, &q); err != nil {
				return nil, base.Invalid("request", err.Error())
			}
			r, err := n.replicaOf(q.Group)
			if err != nil {
				return nil, err
			}
			v, err := f(ctx, r, q)
			return jsonReply(v, r.Suspect(err))
		})
	}
	onShard(methodHash, func(ctx context.Context, r *replica.Replica, q replica.Request) (any, error) { return r.HashAt(ctx, q) })
	onShard(methodTransfer, func(ctx context.Context, r *replica.Replica, q replica.Request) (any, error) {
		if _, err := r.Leading(); err != nil {
			return nil, err
		}
		return q.To, r.TransferTo(ctx, q.To)
	})
	onShard(methodSnapshot, func(ctx context.Context, r *replica.Replica, _ replica.Request) (any, error) {
		return r.SnapshotNow(ctx)
	})
	onShard(methodCompact, func(ctx context.Context, r *replica.Replica, q replica.Request) (any, error) {
		return r.Compact(ctx, q.Applied)
	})
	onShard(methodExpiry, func(ctx context.Context, r *replica.Replica, q replica.Request) (any, error) {
		return r.ServeExpiry(ctx, q)
	})
	onShard(methodReadIndex, func(ctx context.Context, r *replica.Replica, q replica.Request) (any, error) {
		return r.ServeReadIndex(ctx, q)
	})
	onShard(methodScrub, n.scrubNow)
}

// callShard calls a node-level method about a shard on a node.
func (n *Node) callShard(ctx context.Context, node base.NodeID, method uint8, q replica.Request, reply any) error {
	return replica.Call(ctx, n.transport, node, method, q, reply)
}

// onLeader calls f with the node that leads the shard, again while the leader
// moves, until the context ends.
func (n *Node) onLeader(ctx context.Context, g base.GroupID, f func(base.NodeID) error) error {
	if _, err := n.shardRecord(g); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, system.ProposeTimeout)
	defer cancel()
	hint := n.leaderHint(g)
	for {
		err := error(&base.Error{Cause: base.ErrNotReady, Group: &g, Ordinal: -1, Hint: "the shard has no leader at the moment"})
		if hint != "" {
			if err = f(hint); err == nil {
				return nil
			}
		}
		var e *base.Error
		next := n.leaderHint(g)
		if errors.As(err, &e) && e.LeaderHint != "" && e.LeaderHint != hint {
			next = e.LeaderHint
		}
		if s := base.SentinelOf(err); s.Outcome != base.OutcomeNotApplied || !s.Retryable {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(20 * time.Millisecond):
			hint = next
		}
	}
}

func (n *Node) shardRecord(g base.GroupID) (*meta.Shard, error) {
	v, err := n.metaView()
	if err != nil {
		return nil, err
	}
	rec := v.Shard(g)
	if rec == nil {
		return nil, &base.Error{Cause: base.ErrNotFound, Field: "shard", Ordinal: -1, Hint: fmt.Sprintf("no shard %s; see keelctl shard list", g)}
	}
	return rec, nil
}

// TransferLeader hands a shard to the replica on a node and returns who leads.
func (n *Node) TransferLeader(ctx context.Context, shard base.GroupID, to base.NodeID) (base.NodeID, error) {
	var leader base.NodeID
	err := n.onLeader(ctx, shard, func(node base.NodeID) error {
		return n.callShard(ctx, node, methodTransfer, replica.Request{Group: shard, To: to}, &leader)
	})
	return leader, err
}

// HashShard makes every replica compute its hashes at one index of the log.
func (n *Node) HashShard(ctx context.Context, shard base.GroupID) ([]ReplicaHash, error) {
	rec, err := n.shardRecord(shard)
	if err != nil {
		return nil, err
	}
	var b [8]byte
	if _, err := rand.Read(b[:]); err != nil {
		return nil, err
	}
	mark := binary.LittleEndian.Uint64(b[:])
	err = n.onLeader(ctx, shard, func(node base.NodeID) error {
		return n.callShard(ctx, node, methodHash, replica.Request{Group: shard, Mark: mark, To: node}, new(ReplicaHash))
	})
	if err != nil {
		return nil, err
	}
	out := make([]ReplicaHash, len(rec.Replicas))
	var wg sync.WaitGroup
	for i, rep := range rec.Replicas {
		wg.Add(1)
		go func() {
			defer wg.Done()
			out[i].Node = rep.Node
			err := n.callShard(ctx, rep.Node, methodHash, replica.Request{Group: shard, Mark: mark}, &out[i])
			if err != nil {
				out[i] = ReplicaHash{Node: rep.Node, Error: err.Error()}
			}
		}()
	}
	wg.Wait()
	return out, nil
}

// SnapshotShard takes a snapshot on the shard's leader.
func (n *Node) SnapshotShard(ctx context.Context, shard base.GroupID) (index, bytes uint64, err error) {
	var s replica.Sizes
	err = n.onLeader(ctx, shard, func(node base.NodeID) error {
		return n.callShard(ctx, node, methodSnapshot, replica.Request{Group: shard}, &s)
	})
	return s.A, s.B, err
}

// CompactShard compacts the store of every replica; sizes are sums.
func (n *Node) CompactShard(ctx context.Context, shard base.GroupID) (before, after uint64, err error) {
	rec, err := n.shardRecord(shard)
	if err != nil {
		return 0, 0, err
	}
	q := replica.Request{Group: shard, Applied: n.settleShard(ctx, shard)}
	for _, rep := range rec.Replicas {
		var s replica.Sizes
		if err := n.callShard(ctx, rep.Node, methodCompact, q, &s); err != nil {
			return before, after, fmt.Errorf("compacting %s on node %s: %w", shard, rep.Node, err)
		}
		before, after = before+s.A, after+s.B
	}
	return before, after, nil
}

// serveFile opens a file of a snapshot for a peer. The name comes from the
// network: it must be one that fileName makes, and is opened below the
// snapshot's directory only.
func (n *Node) serveFile(_ context.Context, _ base.NodeID, name string) (io.ReadCloser, int64, error) {
	parts := strings.Split(name, "/")
	if len(parts) != 4 || parts[0] != "snapshot" {
		return nil, 0, base.Invalid("name", "no such file")
	}
	id, err := strconv.ParseUint(parts[1], 10, 64)
	if err != nil {
		return nil, 0, base.Invalid("name", "no such group")
	}
	if sum, err := hex.DecodeString(parts[2]); err != nil || len(sum) != 32 {
		return nil, 0, base.Invalid("name", "no such snapshot")
	}
	r, err := n.replicaOf(base.GroupID(id))
	if err != nil {
		return nil, 0, err
	}
	return r.OpenFile(parts[2], parts[3])
}

// Drain hands over every office of this node and says not ready from now on.
func (n *Node) Drain(ctx context.Context) error {
	n.mu.Lock()
	n.mu.draining = true
	n.mu.Unlock()
	var errs []error
	for _, g := range n.groups() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if g.Raft.State() != raft.Leader {
			continue
		}
		voters, _, err := g.Voters()
		if err != nil || len(voters) < 2 {
			continue
		}
		if err := g.TransferAway(ctx); err != nil {
			errs = append(errs, fmt.Errorf("handing over %s: %w", g.ID, err))
		}
	}
	return errors.Join(errs...)
}

// Leads says whether this node leads a group and has taken office.
func (n *Node) Leads(id base.GroupID) bool {
	for _, g := range n.groups() {
		if g.ID == id {
			_, err := g.Leading()
			return err == nil
		}
	}
	return false
}

// ScrubShard makes every replica read and check all of its files, one replica
// after the other, as fast as the disk goes. A replica that cannot be asked has
// an error in its place.
func (n *Node) ScrubShard(ctx context.Context, shard base.GroupID) ([]ReplicaScrub, error) {
	rec, err := n.shardRecord(shard)
	if err != nil {
		return nil, err
	}
	out := make([]ReplicaScrub, len(rec.Replicas))
	for i, rep := range rec.Replicas {
		if err := n.callShard(ctx, rep.Node, methodScrub, replica.Request{Group: shard}, &out[i]); err != nil {
			if ctx.Err() != nil {
				return nil, err
			}
			out[i] = ReplicaScrub{Error: err.Error()}
		}
		out[i].Node = rep.Node
		if out[i].Replica == "" {
			out[i].Replica = rep.ReplicaID
		}
	}
	return out, nil
}

// scrubNow answers methodScrub.
func (n *Node) scrubNow(ctx context.Context, r *replica.Replica, _ replica.Request) (any, error) {
	found, err := r.ScrubNow(ctx)
	if err != nil {
		return nil, err
	}
	out := &ReplicaScrub{Node: n.opts.NodeID, Replica: r.Replica, Bytes: found.Bytes, Took: found.Took, Error: found.Error}
	for _, f := range found.Findings {
		out.Findings = append(out.Findings, ScrubFinding(f))
	}
	return out, nil
}

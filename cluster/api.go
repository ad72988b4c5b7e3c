package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/state/schema"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// DefaultSessionLease is the lease of a session that asks for none.
const DefaultSessionLease = time.Minute

// metaView is this node's newest copy of the metadata; base.ErrNotFounded before
// the node belongs to a cluster.
func (n *Node) metaView() (*meta.View, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	return s.View()
}

// waitMeta waits, at most metadataWait, until the copy is at least rev.
func (n *Node) waitMeta(ctx context.Context, rev base.Revision) (*meta.View, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, metadataWait)
	defer cancel()
	if err := s.Store.WaitForRevision(ctx, rev); err != nil {
		return nil, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: 100 * time.Millisecond,
			Hint: fmt.Sprintf("the node's metadata is older than revision %d; retry", rev)}
	}
	return s.View()
}

// founded returns the system group of a node that belongs to a cluster.
func (n *Node) founded() (*system.System, error) {
	if n.Removed() {
		return nil, n.removedError()
	}
	s := n.system.Load()
	if s == nil {
		return nil, &base.Error{Cause: base.ErrNotFounded, Ordinal: -1, Hint: n.caller.adviceForEmptyNode()}
	}
	return s, nil
}

// replicaOf returns this node's running replica of a shard.
func (n *Node) replicaOf(g base.GroupID) (*replica.Replica, error) {
	n.mu.Lock()
	r := n.mu.replicas[g]
	closed := n.mu.closed
	n.mu.Unlock()
	switch {
	case n.Removed():
		return nil, n.removedError()
	case closed:
		return nil, base.ErrShuttingDown
	case r == nil || r.Raft == nil && !r.Damaged():
		if _, err := n.founded(); err != nil {
			return nil, err
		}
		hint := "the node holds no replica of the shard; refresh the topology"
		if g == base.SystemGroup {
			hint = `the request names no shard; give one, or set "route": true in State/Read or State/Write`
		}
		return nil, &base.Error{Cause: base.ErrNoSuchShard, Group: &g, Ordinal: -1, LeaderHint: n.leaders.get(g), Hint: hint}
	case r.Raft == nil:
		err := r.Healthy()
		return nil, err
	}
	return r, nil
}

// Submit queues a write. Requests of one caller are proposed in the order of
// the calls. done is called exactly once, maybe before Submit returns; the
// result's Err is nil or has all details. Key groups are computed here.
func (n *Node) Submit(ctx context.Context, route Route, req *raftfsm.Request, done func(raftfsm.Result)) {
	r, err := n.replicaOf(route.Group)
	if err != nil {
		done(raftfsm.Result{Err: raftgroup.AsError(err)})
		return
	}
	req.Epoch, req.Incarnation = route.Epoch, route.Incarnation
	r.Submit(ctx, route.toReplica(), req, done)
}

// Read answers queries to one shard, linearizably and from one instant.
func (n *Node) Read(ctx context.Context, req *ReadRequest) (*ReadReply, error) {
	r, err := n.replicaOf(req.Group)
	if err != nil {
		return nil, err
	}
	reply, err := r.Read(ctx, &replica.ReadRequest{Route: req.toReplica(), Queries: req.Queries, Room: req.Room})
	return (*ReadReply)(reply), err
}

// OpenScan opens a linearizable scan of one shard at one instant. Close it.
func (n *Node) OpenScan(ctx context.Context, req *ScanRequest) (*Scan, error) {
	r, err := n.replicaOf(req.Group)
	if err != nil {
		return nil, err
	}
	s, err := r.Scan(ctx, &replica.ScanRequest{Route: req.toReplica(), Query: req.Query, Key: req.Key, Peek: req.Peek})
	return (*Scan)(s), err
}

// Topology is the cluster as this node knows it, at least at revision min.
func (n *Node) Topology(ctx context.Context, min base.Revision) (*Topology, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	if err := s.Store.WaitForRevision(ctx, min); err != nil {
		return nil, fmt.Errorf("waiting for metadata revision %d: %w: %w", min, base.ErrNotReady, err)
	}
	return n.topology()
}

func (n *Node) topology() (*Topology, error) {
	v, err := n.metaView()
	if err != nil {
		return nil, err
	}
	return n.topologyOf(v)
}

func (n *Node) topologyOf(v *meta.View) (*Topology, error) {
	c := v.Cluster()
	if c == nil {
		return nil, &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: 100 * time.Millisecond,
			Hint: "the node has no copy of the cluster's metadata yet; retry"}
	}
	alive := n.alive()
	t := &Topology{Cluster: c.ID, Revision: v.Revision(), Incarnation: c.Incarnation, KeyGroups: c.KeyGroups,
		Engine: c.Engine, AnsweredBy: n.opts.NodeID, SystemLeaderHint: n.leaderHint(base.SystemGroup)}
	for _, rec := range v.Nodes() {
		t.Nodes = append(t.Nodes, NodeInfo{ID: rec.ID, RaftAddr: rec.RaftAddr, GRPCAddr: rec.GRPCAddr, HTTPAddr: rec.HTTPAddr,
			Zone: rec.Zone, State: string(rec.State), Alive: alive[rec.ID]})
	}
	for _, rec := range v.Shards() {
		t.Shards = append(t.Shards, n.shardInfo(rec))
	}
	slices.SortFunc(t.Shards, func(a, b ShardInfo) int { return int(a.Range.Lo) - int(b.Range.Lo) })
	return t, nil
}

func (n *Node) shardInfo(rec *meta.Shard) ShardInfo {
	s := ShardInfo{ID: rec.ID, Range: keygroup.Range{Lo: keygroup.Group(rec.Lo), Hi: keygroup.Group(rec.Hi)},
		Epoch: rec.Epoch, Birth: rec.Birth, LeaderHint: n.leaderHint(rec.ID)}
	for _, r := range rec.Replicas {
		s.Replicas = append(s.Replicas, ReplicaInfo{Node: r.Node, Replica: r.ReplicaID, Voter: r.Role == meta.RoleVoter})
	}
	return s
}

// alive is what gossip believes; without gossip everybody is. A process that belongs
// to no cluster is not the node of that name: its peers refuse it.
func (n *Node) alive() map[base.NodeID]bool {
	alive := map[base.NodeID]bool{n.opts.NodeID: true}
	if n.opts.Gossip == nil {
		if v, err := n.metaView(); err == nil {
			for _, rec := range v.Nodes() {
				alive[rec.ID] = true
			}
		}
		return alive
	}
	for _, m := range n.opts.Gossip.Members() {
		alive[m.Node] = !m.Unbound || m.Node == n.opts.NodeID
	}
	return alive
}

// reachable trusts the node's own connections over gossip, which takes about ten seconds to notice a dead node, and
// knows no other node if none was given a --join.
func (n *Node) reachable() map[base.NodeID]bool {
	alive := n.alive()
	maps.Copy(alive, n.transport.Reachable())
	return alive
}

// WatchTopology calls fn at once and after every change of the metadata or of a
// leader hint, until fn returns an error or the context ends.
func (n *Node) WatchTopology(ctx context.Context, fn func(*Topology) error) error {
	if _, err := n.founded(); err != nil {
		return err
	}
	for {
		changed := n.changes.wait()
		t, err := n.topology()
		if err == nil {
			err = fn(t)
		} else if errors.Is(err, base.ErrNotReady) {
			err = nil // it comes with a later change
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.ctx.Done():
			return base.ErrShuttingDown
		case <-changed:
		}
	}
}

// Declare declares a state, idempotently when equal, or changes its TTL or schema.
func (n *Node) Declare(ctx context.Context, d state.Declaration) (got state.Declaration, created bool, rev base.Revision, err error) {
	return n.declare(ctx, d, true)
}

func (n *Node) declare(ctx context.Context, d state.Declaration, mayChange bool) (got state.Declaration, created bool, rev base.Revision, err error) {
	s, err := n.founded()
	if err != nil {
		return got, false, 0, err
	}
	if d.CodecVersion == 0 || d.Schema != "" { // the cluster numbers schemas
		d.CodecVersion = 1
	}
	if err := state.ValidateDeclaration(&d); err != nil {
		return got, false, 0, err
	}
	want := meta.Declaration{Keyspace: d.Keyspace, Name: d.Name, Kind: d.Kind.String(), KeyType: d.KeyType.String(),
		ValueType: d.ValueType.String(), Function: d.Function, CodecVersion: int(d.CodecVersion), TTL: d.TTL, Schema: d.Schema}
	if d.Kind == state.KindMap {
		want.UserKeyType = d.UserKeyType.String()
	}
	if d.Function != "" && d.Kind != state.KindFeed { // in its canonical form, so that equal functions compare equal
		f, err := state.ParseFunction(d.Kind, d.ValueType, d.Function)
		if err != nil {
			return got, false, 0, err
		}
		want.Function = f.String()
	}
	out, err := s.Declare(ctx, want, d.Feed, mayChange)
	if err == nil && (out.TTL.Version > 1 && d.TTL != (state.TTL{}) || d.Feed.On() && mayChange) {
		err = n.spreadTTL(ctx, max(out.At, out.Revision))
	}
	if err != nil {
		return got, false, 0, err
	}
	got, err = clientDeclaration(out.Declaration)
	got.Feed = out.Feed
	return got, out.Created, out.At, err
}

// clientDeclaration is the shards' declaration with the schema and its version.
func clientDeclaration(d *meta.Declaration) (state.Declaration, error) {
	out, err := replica.StateDeclaration(d)
	if err != nil || d.Schema == "" {
		return out, err
	}
	s, err := schema.Parse(d.Schema)
	if err != nil {
		return out, fmt.Errorf("reading the schema of %s/%s: %w", d.Keyspace, d.Name, err)
	}
	out.Schema, out.CodecVersion = d.Schema, uint16(s.Version())
	return out, nil
}

// Drop drops a state on every shard.
func (n *Node) Drop(ctx context.Context, keyspace, name string) (base.Revision, error) {
	s, err := n.serving()
	if err != nil {
		return 0, err
	}
	var id uint32
	return s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		d := v.State(keyspace, name)
		if id != 0 && (d == nil || d.ID != id) {
			return broadcast.Txn{}, nil // an attempt of unknown outcome has dropped it
		}
		txn, err := meta.DropTxn(v, keyspace, name)
		if err == nil {
			id = d.ID
		}
		return txn, err
	})
}

// States lists the declared states, of one keyspace or of all.
func (n *Node) States(ctx context.Context, keyspace string) ([]state.Declaration, base.Revision, error) {
	s, err := n.serving()
	if err != nil {
		return nil, 0, err
	}
	v, err := s.Sync(ctx)
	if err != nil {
		return nil, 0, err
	}
	var out []state.Declaration
	for _, d := range v.States() {
		if keyspace != "" && d.Keyspace != keyspace || d.Kind == state.KindFeed.String() {
			continue
		}
		sd, err := clientDeclaration(d)
		if err == nil {
			sd.Feed, err = v.Feed(d)
		}
		if err != nil {
			return nil, 0, err
		}
		out = append(out, sd)
	}
	return out, v.Revision(), nil
}

// OpenSession opens a session with a lease; 0 means DefaultSessionLease.
func (n *Node) OpenSession(ctx context.Context, lease time.Duration) (base.SessionID, base.Revision, time.Duration, error) {
	return n.openSession(ctx, lease, func(next base.SessionID) base.SessionID { return next })
}

// openSession lets pick choose the id, from the next free one upwards.
func (n *Node) openSession(ctx context.Context, lease time.Duration, pick func(base.SessionID) base.SessionID) (base.SessionID, base.Revision, time.Duration, error) {
	s, err := n.serving()
	if err != nil {
		return 0, 0, 0, err
	}
	if lease == 0 {
		lease = DefaultSessionLease
	}
	var id base.SessionID
	rev, err := s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		id = pick(v.NextSessionID())
		return meta.OpenSessionTxn(v, s.LeaseFromMs(v), id, uint64(lease.Milliseconds()))
	})
	failpoint.Hit("cluster.session.opened")
	return id, rev, lease, err
}

// KeepAliveSession renews the lease of a session; base.ErrSessionEnded if it
// has ended.
func (n *Node) KeepAliveSession(ctx context.Context, id base.SessionID) (time.Duration, error) {
	s, err := n.founded()
	if err != nil {
		return 0, err
	}
	var lease time.Duration
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		rec := v.Session(id)
		if rec == nil {
			return broadcast.Txn{}, &base.Error{Cause: base.ErrSessionEnded, Field: "session", Ordinal: -1,
				Hint: fmt.Sprintf("session %d has ended; open a new one", uint64(id))}
		}
		lease = time.Duration(rec.LeaseMs) * time.Millisecond
		txn, _, err := meta.KeepAliveTxn(v, s.LeaseFromMs(v), []base.SessionID{id})
		return txn, err
	})
	return lease, err
}

// CloseSession ends a session.
func (n *Node) CloseSession(ctx context.Context, id base.SessionID) error {
	s, err := n.founded()
	if err != nil {
		return err
	}
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) { return meta.CloseSessionTxn(v, id) })
	return err
}

// Operations lists the persisted operations.
func (n *Node) Operations(ctx context.Context) ([]OperationInfo, error) {
	s, err := n.founded()
	if err != nil {
		return nil, err
	}
	v, err := s.Sync(ctx)
	if err != nil {
		return nil, err
	}
	var out []OperationInfo
	for _, o := range v.Operations() {
		fetches, stuck := n.progressOf(ctx, v, o)
		rescale := v.Rescale(o.ID)
		out = append(out, OperationInfo{ID: fmt.Sprint(o.ID), Kind: o.Kind, Phase: o.Phase, Error: o.Error,
			Done: o.Finished(), StartedMs: o.CreatedMs, UpdatedMs: o.UpdatedMs, Fetches: fetches, Stuck: stuck,
			Automatic: rescale != nil && rescale.Automatic})
	}
	return out, nil
}

// metadataWait bounds how long a leader waits for its copy of the metadata to
// become as new as the client's.
const metadataWait = time.Second

// SubmitWouldWait says whether Submit may block before it queues this write: for
// newer metadata, for a new leader's first poll of the clocks,
// or until the shard has logged a declaration or a checkpoint
// barrier. A caller that serves several shards submits such a write on another
// goroutine.
func (n *Node) SubmitWouldWait(route Route, req *raftfsm.Request) bool {
	r, err := n.replicaOf(route.Group)
	if err != nil {
		return false
	}
	return r.SubmitWouldWait(route.toReplica(), req)
}

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/keelstate/keelstate/api/server"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

const shiftingGroups = 8

// shifting is a backend of real state machines without Raft. Between requests it splits
// and merges shards at random and publishes the map late. It loses requests and answers.
type shifting struct {
	server.Backend
	t      *testing.T
	driver engine.Driver
	dir    string

	mu        sync.Mutex
	rnd       *rand.Rand
	every     int                // requests per change of the map, on average
	shards    []*raftfsm.Machine // by range
	published *cluster.Topology
	next      uint64 // for ids and file names
	states    []state.Declaration
	right     *raftfsm.Machine // of the merge under way
}

func newShifting(t *testing.T, seed uint64, every int) (*shifting, *keel.Client) {
	b := &shifting{t: t, driver: mem.NewDriver(), dir: t.TempDir(), rnd: rand.New(rand.NewPCG(seed, 0)), every: every, next: 1}
	store, err := b.driver.Open(filepath.Join(b.dir, "first"))
	b.check(err)
	b.shards = append(b.shards, b.open(store))
	b.apply(b.shards[0], raftfsm.AppendInit(nil, raftfsm.Init{Group: 1, Range: keygroup.FullRange(shiftingGroups), M: shiftingGroups, Epoch: 1, Birth: 1, Incarnation: 1}))
	b.publish()
	s, err := server.New(b, server.Options{})
	b.check(err)
	l := bufconn.Listen(1 << 20)
	go func() { _ = s.Serve(l) }() // ends at Stop
	c, err := keel.Open(t.Context(), []string{"n:1"}, keel.WithBackoff(time.Microsecond, time.Millisecond), keel.WithRetryBudget(1, 1e6),
		keel.WithCallTimeout(5*time.Minute), keel.WithMaxInFlight(12, 0),
		keel.WithDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	b.check(err)
	t.Cleanup(func() {
		_ = c.Close(context.Background()) // the farewell may time out under load
		s.Stop()
		for _, m := range b.shards {
			b.check(m.Close())
		}
	})
	return b, c
}

func (b *shifting) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Error(err)
	}
}

func (b *shifting) apply(m *raftfsm.Machine, command []byte) raftfsm.Outcome {
	out := m.ApplyBatch([]raftfsm.Entry{{Index: m.Header().AppliedIndex + 1, Term: 1, Command: command}})[0]
	b.check(out.Err)
	return out
}

func (b *shifting) copyOf(m *raftfsm.Machine) engine.Store {
	b.next++
	dir := filepath.Join(b.dir, fmt.Sprint(b.next))
	store, release, err := m.Store()
	b.check(err)
	defer release()
	b.check(store.Checkpoint(dir))
	store, err = b.driver.Open(dir)
	b.check(err)
	return store
}

func (b *shifting) open(store engine.Store) (m *raftfsm.Machine) {
	m, err := raftfsm.Open(store, raftfsm.Options{OnAbsorb: func(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, func(engine.Store), error) {
		merged, other, frozen := b.copyOf(m), b.copyOf(b.right), b.copyOf(b.right)
		u, err := raftfsm.Unite(context.Background(), raftfsm.Half{Copy: merged}, raftfsm.Half{Copy: other})
		if err != nil {
			return nil, nil, err
		}
		return merged, nil, errors.Join(u.TakeFrozen(frozen, a.Attempt), seal(u), other.Close(), frozen.Close())
	}})
	b.check(err)
	return m
}

// shift splits at a random key group, or merges there if a shard begins with it.
func (b *shifting) shift() {
	g := keygroup.Group(1 + b.rnd.IntN(shiftingGroups-1))
	i := slices.IndexFunc(b.shards, func(m *raftfsm.Machine) bool { return m.Header().Range.Contains(g) })
	m, h := b.shards[i], b.shards[i].Header()
	if g == h.Range.Lo || i > 0 && len(b.shards) > 2 {
		left := b.shards[i-1]
		b.right = m
		b.apply(m, raftfsm.AppendFreeze(nil, b.next))
		b.apply(left, raftfsm.AppendAbsorb(nil, raftfsm.Absorb{Attempt: b.next, Right: h.Group, Range: h.Range, Epoch: max(h.Epoch, left.Header().Epoch) + 1}))
		b.check(m.Close())
		b.shards = slices.Delete(b.shards, i, i+1)
		return
	}
	store := b.copyOf(m)
	s := raftfsm.Split{Epoch: h.Epoch + 1, At: g, Child: base.GroupID(b.next)}
	out := b.apply(m, raftfsm.AppendSplit(nil, s))
	_, err := raftfsm.BecomeChild(store, raftfsm.Child{Split: s, Parent: h.Group, Birth: base.Birth(b.next), Index: out.Index, Term: 1})
	b.check(err)
	b.shards = slices.Insert(b.shards, i+1, b.open(store))
}

func (b *shifting) publish() {
	b.published = &cluster.Topology{Cluster: b.ClusterID(), Revision: base.Revision(b.next), Incarnation: 1, KeyGroups: shiftingGroups,
		Nodes: []cluster.NodeInfo{{ID: "n", GRPCAddr: "n:1", State: "member"}}}
	for _, m := range b.shards {
		h := m.Header()
		b.published.Shards = append(b.published.Shards, cluster.ShardInfo{ID: h.Group, Range: h.Range, Epoch: h.Epoch, Replicas: []cluster.ReplicaInfo{{Node: "n"}}})
	}
}

// reach finds the shard of a request. Only a request with a current route can cause
// changes, so that the client catches up however slowly it runs.
func (b *shifting) reach(r cluster.Route) (*raftfsm.Machine, error) {
	i := slices.IndexFunc(b.shards, func(m *raftfsm.Machine) bool { return m.Header().Group == r.Group })
	if i < 0 {
		return nil, base.ErrNoSuchShard
	}
	if b.shards[i].Header().Epoch != r.Epoch || b.rnd.IntN(b.every) > 0 {
		return b.shards[i], nil
	}
	for range 1 + b.rnd.IntN(3) {
		b.shift()
	}
	return b.reach(r)
}

func (b *shifting) group(key []byte) keygroup.Group {
	g, err := keygroup.GroupOfKey(keygroup.String, key, shiftingGroups)
	b.check(err)
	return g
}

func (b *shifting) Submit(_ context.Context, r cluster.Route, q *raftfsm.Request, done func(raftfsm.Result)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	res, err := b.write(r, q)
	if err != nil {
		res = raftfsm.Result{Err: &base.Error{Cause: base.SentinelOf(err), Ordinal: -1}}
	}
	done(res)
}

func (b *shifting) write(r cluster.Route, q *raftfsm.Request) (res raftfsm.Result, err error) {
	m, err := b.reach(r)
	fate := b.rnd.IntN(16)
	switch {
	case err != nil:
		return res, err
	case fate == 0:
		return res, base.ErrOverloaded
	case fate == 1 && q.Session != 0:
		return res, base.ErrOutcomeUnknown
	}
	for i := range q.Mutations {
		if mu := &q.Mutations[i]; mu.Op == state.OpWatermark {
			mu.Group = m.Header().Range.Lo
		} else if !mu.Op.OfGroup() {
			mu.Group = b.group(mu.Key)
		}
	}
	if err := m.CheckRequest(q); err != nil {
		return res, err
	}
	encoded, err := raftfsm.AppendRequest(nil, q)
	b.check(err)
	res = b.apply(m, raftfsm.AppendWrite(nil, 1, 1, encoded)).Results[0]
	if fate < 7 && q.Session != 0 {
		return res, base.ErrOutcomeUnknown
	}
	return res, nil
}

func (b *shifting) view(r cluster.Route) (*raftfsm.ReadView, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m, err := b.reach(r)
	if err != nil {
		return nil, err
	}
	return m.ReadView(r.Epoch, r.Incarnation)
}

func (b *shifting) Read(_ context.Context, r *cluster.ReadRequest) (*cluster.ReadReply, error) {
	v, err := b.view(r.Route)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	reply := &cluster.ReadReply{Token: v.Token()}
	for _, q := range r.Queries {
		if q.Group = b.group(q.Key); q.Groups != nil {
			q.Group, q.Limit = q.Groups.Groups.Lo, 5
		}
		a, err := v.Read(&q)
		reply.Answers, reply.Errs = append(reply.Answers, a), append(reply.Errs, err)
	}
	return reply, nil
}

// shiftingScan has short pages and fails as soon as its shard changes.
type shiftingScan struct {
	b *shifting
	r *cluster.ScanRequest
}

func (b *shifting) OpenScan(_ context.Context, r *cluster.ScanRequest) (server.Scan, error) {
	return shiftingScan{b, r}, nil
}

func (shiftingScan) Token() raftfsm.Token { return raftfsm.Token{} }
func (shiftingScan) Close()               {}

func (s shiftingScan) Next(context.Context) (items []state.ScanItem, cursor []byte, more bool, err error) {
	v, err := s.b.view(s.r.Route)
	if err != nil {
		return nil, nil, false, err
	}
	defer v.Close()
	if q := s.r.Key; q != nil {
		q.Group, q.Limit = s.b.group(q.Key), 3
		a, err := v.Read(q)
		for _, e := range a.Elements {
			items = append(items, state.ScanItem{Entry: state.Entry{Value: e}})
		}
		q.Cursor = a.Next
		return items, a.Next, a.Next != nil, err
	}
	q := &s.r.Query
	q.Limit = 3
	items, q.Cursor, err = v.Scan(q)
	return items, q.Cursor, q.Cursor != nil, err
}

func (b *shifting) ClusterID() base.ClusterID { return "shifting" }

func (b *shifting) Topology(context.Context, base.Revision) (*cluster.Topology, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rnd.IntN(3) > 0 {
		b.publish()
	}
	return b.published, nil
}

func (b *shifting) WatchTopology(ctx context.Context, fn func(*cluster.Topology) error) error {
	t, err := b.Topology(ctx, 0)
	err = errors.Join(err, fn(t))
	<-ctx.Done()
	return err
}

func (b *shifting) Declare(_ context.Context, d state.Declaration) (state.Declaration, bool, base.Revision, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	d.ID, d.CodecVersion = engine.FamilyID(len(b.states)+1), 1
	if d.TTL.EventTime {
		d.TTL.Version = 1
	}
	if d.Feed.On() {
		d.Feed.ID = uint32(d.ID) + 1
	}
	if b.states = append(b.states, d); d.Feed.On() {
		b.states = append(b.states, state.Declaration{ID: d.ID + 1, Keyspace: d.Keyspace, Name: "feed", Kind: state.KindFeed, KeyType: d.KeyType,
			ValueType: keygroup.Bytes, Function: fmt.Sprint(d.ID), CodecVersion: 1})
	}
	for _, m := range b.shards {
		b.apply(m, raftfsm.AppendDeclare(nil, b.states))
	}
	return d, true, 1, nil
}

func (b *shifting) States(context.Context, string) ([]state.Declaration, base.Revision, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.states), func(d state.Declaration) bool { return d.Kind == state.KindFeed }), 1, nil
}

func (b *shifting) OpenSession(context.Context, time.Duration) (base.SessionID, base.Revision, time.Duration, error) {
	return 1, 1, time.Hour, nil
}

func (b *shifting) CloseSession(context.Context, base.SessionID) error { return nil }

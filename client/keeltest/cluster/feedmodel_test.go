package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// feedModel writes at random to one state of each kind, changes their settings and the cluster, and
// compares each state with a copy that is built from its feed.
type feedModel struct {
	*rescaling
	ctx       context.Context
	rnd       *rand.Rand
	eventTime bool
	clockMs   *atomic.Int64
	watermark int64 // in seconds

	space  *keel.Keyspace
	value  *keel.Value[int64]
	items  *keel.List[int64]
	table  *keel.Map[string, int64]
	total  *keel.Reducing[int64]
	count  *keel.Aggregating[int64, int64]
	custom *keel.ReducingFunc[int64]
	states []scanner

	copies [6]feedCopy
	// mayExpire says that something has happened since which cursors do not outlive.
	mayExpire [6]bool
}

func newFeedModel(t *testing.T, seed uint64, eventTime bool) *feedModel {
	m := &feedModel{rnd: rand.New(rand.NewPCG(seed, 7)), eventTime: eventTime, clockMs: &atomic.Int64{}}
	m.clockMs.Store(time.Now().UnixMilli())
	c := cluster.Configured(t, cluster.Options{Nodes: 1, Shards: 2}, func(o *node.Options) {
		o.ManualClock, o.WallClock = true, func() time.Time { return time.UnixMilli(m.clockMs.Load()) }
	})
	var cancel context.CancelFunc
	m.ctx, cancel = context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	m.rescaling = &rescaling{Cluster: c, t: t}
	m.open()
	return m
}

func (m *feedModel) open() {
	m.client = m.Client()
	m.space = m.client.Keyspace("model", keel.String.Type())
	k, errs := m.space.WithFeed(keel.Feed{}), make([]error, 7)
	m.value, errs[0] = keel.DeclareValue(m.ctx, k, "value", keel.Int64)
	m.items, errs[1] = keel.DeclareList(m.ctx, k, "list", keel.Int64)
	m.table, errs[2] = keel.DeclareMap(m.ctx, k, "map", keel.String, keel.Int64)
	m.total, errs[3] = keel.DeclareReducing(m.ctx, k, "sum", "sum", keel.Int64)
	m.count, errs[4] = keel.DeclareAggregating(m.ctx, k, "count", "count", keel.Int64, keel.Int64)
	m.custom, errs[5] = keel.DeclareReducingFunc(m.ctx, k, "custom", keel.Int64,
		func(a, b int64) int64 { return 3*a + b })
	timed := m.space.WithTTL(keel.TTL{Duration: time.Hour, EventTime: true}) // so that watermarks are accepted
	_, errs[6] = keel.DeclareValue(m.ctx, timed, "clock", keel.Bool)
	m.must(errors.Join(errs...))
	m.states = []scanner{m.value, m.items, m.table, m.total, m.count, m.custom}
}

func pick[T any](rnd *rand.Rand, of ...T) T { return of[rnd.IntN(len(of))] }

func (m *feedModel) mutation() keel.Mutation {
	key, n := pick(m.rnd, "a", "b", "c", "d"), m.rnd.Int64N(1000)
	user := func() string { return pick(m.rnd, "", "u", "v", "w") }
	value, items, table, total, count := m.value, m.items, m.table, m.total, m.count
	other := keel.NamespaceOf([]byte{})
	if m.rnd.IntN(3) == 0 {
		value, items, table, total, count = value.In(""), items.In(""), table.In(""), total.In(""), count.In("")
		other = keel.VoidNamespace
	}
	return pick(m.rnd,
		value.SetOp(key, n), value.SetOp(key, n), value.ClearOp(key),
		items.AddAllOp(key, n, n+1), items.AddOp(key, n), items.AddOp(key, n), items.UpdateOp(key, n, n+1),
		items.MergeNamespacesOp(key, other), items.DropFirstOp(key, int(n%3)), items.KeepLastOp(key, int(n%5)),
		table.PutOp(key, user(), n), table.PutOp(key, user(), n), table.PutNullOp(key, user()),
		table.RemoveOp(key, user()),
		table.Range(key).Before(user()).RemoveOp(), table.Range(key).After(user()).RemoveOp(),
		total.AddOp(key, n), total.AddOp(key, n), total.MergeNamespacesOp(key, other), total.ClearOp(key),
		count.AddOp(key, n), count.MergeNamespacesOp(key, other))
}

func (m *feedModel) write() {
	at := func() time.Time { return time.Unix(max(m.watermark+m.rnd.Int64N(30)-24, 0), 0) }
	b := m.client.Batch()
	for range 25 {
		if mutation := m.mutation(); m.rnd.IntN(5) == 0 {
			b.Add(mutation)
		} else {
			b.Add(mutation.At(at()))
		}
	}
	_, err := b.Commit(m.ctx)
	m.must(err)
	_, err = m.custom.Add(keel.WithEventTime(m.ctx, at()), pick(m.rnd, "a", "b"), 1)
	m.must(err)
}

func (m *feedModel) passTime() {
	seconds := m.rnd.Int64N(6)
	m.clockMs.Add(1000 * seconds)
	m.watermark += seconds
	m.must(m.space.AdvanceWatermark(m.ctx, time.Unix(m.watermark, 0)))
}

// changeTTL tries it under the running feed, and then with the feed switched off and on.
func (m *feedModel) changeTTL(i int) {
	declare := func(change func(*keel.Declaration)) error {
		d := m.states[i].Declaration()
		d.ID, d.TTL, d.Feed = 0, nil, nil
		change(&d)
		_, _, err := m.client.Declare(m.ctx, d)
		return err
	}
	ttl := keel.TTL{Duration: pick[time.Duration](m.rnd, 0, 3, 8, 20, 3600) * time.Second, EventTime: m.eventTime}
	if m.eventTime && m.rnd.IntN(4) == 0 {
		ttl.Idle = time.Second
	}
	withTTL := func(d *keel.Declaration) {
		if d.RemoveTTL = ttl.Duration == 0; !d.RemoveTTL {
			d.TTL = &ttl
		}
	}
	if err := declare(withTTL); !errors.Is(err, keel.ErrConflict) {
		m.must(err) // it is the TTL that the state has
		return
	}
	early := m.rnd.IntN(2) == 0
	m.must(declare(func(d *keel.Declaration) {
		if d.RemoveFeed = true; early {
			withTTL(d)
		}
	}))
	m.write()
	m.must(declare(func(d *keel.Declaration) {
		d.Feed = &keel.Feed{}
		withTTL(d)
	}))
	m.mayExpire[i] = true
}

func (m *feedModel) check(i int) {
	state, copied := m.states[i], &m.copies[i]
	raw := m.client.Raw(state.Declaration())
	err := copied.follow(m.ctx, raw, 1)
	if errors.Is(err, keel.ErrCursorExpired) && m.mayExpire[i] {
		copied.cursor = ""
		err = copied.follow(m.ctx, raw, 1)
	}
	m.must(errors.Join(err, copied.follow(m.ctx, raw, 0)))
	m.mayExpire[i] = false
	now := time.UnixMilli(m.clockMs.Load())
	d, err := m.client.FindState(m.ctx, "model", state.Declaration().Name)
	if err == nil && d.TTL != nil && d.TTL.EventTime {
		now, err = state.Watermark(m.ctx)
	}
	m.must(err)
	copied.compare(m.ctx, m.t, state, now)
}

func (m *feedModel) run(steps int) {
	var child base.GroupID
	var checkpoint uint64
	for step := range steps {
		switch step {
		case steps / 5:
			child = m.split(1)
		case steps * 2 / 5:
			checkpoint = cluster.Checkpoint(m.t, m.ctx, m.client)
		case steps * 3 / 5:
			cluster.RollBack(m.t, m.ctx, m.client, checkpoint)
			m.open()
			m.mayExpire = [6]bool{true, true, true, true, true, true}
		case steps * 4 / 5:
			m.merge(child, 2)
		}
		if m.write(); m.rnd.IntN(2) == 0 {
			m.passTime()
		}
		m.changeTTL(m.rnd.IntN(len(m.states)))
		for i := range m.states {
			if m.rnd.IntN(2) == 0 || step == steps-1 {
				m.check(i)
			}
		}
	}
}

func TestACopyFromAFeedEqualsTheState(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			newFeedModel(t, seed, seed > 0).run(60)
		})
	}
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// mix is a set of features that one scenario uses together. The scenario keeps amounts
// under one key and checks their total.
type mix struct {
	name                                         string
	level                                        string
	ttl                                          *keel.TTL
	join, function, schema, eventTime, rollsBack bool
}

// A feature has one or more variants, each of which adds itself to a mix.
type feature map[string]func(*mix)

func features() []feature {
	level := func(name string) func(*mix) { return func(m *mix) { m.level = name } }
	ttl := func(t keel.TTL) func(*mix) { return func(m *mix) { m.ttl = &t } }
	return []feature{
		{"follower": level("follower"), "stale": level("stale"), "token": level("token")},
		{"refresh": ttl(keel.TTL{RefreshOnRead: true, IncrementalCleanup: 2}),
			"expired": ttl(keel.TTL{ReturnExpired: true, NoReadCleanup: true, NoCompactionCleanup: true})},
		{"join": func(m *mix) { m.join = true }},
		{"function": func(m *mix) { m.function = true }},
		{"schema": func(m *mix) { m.schema = true }},
		{"event": func(m *mix) { m.eventTime = true }},
		{"rollback": func(m *mix) { m.rollsBack = true }},
	}
}

func (m mix) with(features ...feature) (out []mix) {
	if len(features) == 0 {
		return []mix{m}
	}
	for name, add := range features[0] {
		next := m
		next.name = strings.TrimPrefix(m.name+"+"+name, "+")
		add(&next)
		out = append(out, next.with(features[1:]...)...)
	}
	return out
}

type amountV1 struct {
	N       int64
	Removed string
}

type amountV2 struct {
	Added string
	N     int64
}

// ledger is the state under test, whatever its kind and schema.
type ledger struct {
	// add may leave its write in a Joiner's buffer, until flush.
	add, takeBack func(ctx context.Context, n int64) error
	flush         func(ctx context.Context) error
	total         func(ctx context.Context) (int64, error)
}

// amounts converts between numbers and the values of one schema.
type amounts[T any] struct {
	of func(int64) T
	n  func(T) int64
}

func nothingToFlush(context.Context) error { return nil }

func (a amounts[T]) list(ctx context.Context, k *keel.Keyspace) (ledger, error) {
	l, err := keel.DeclareList(ctx, k, "list", keel.Struct[T]())
	add := func(ctx context.Context, n int64) error { return errOf(l.Add(ctx, "k", a.of(n))) }
	return ledger{add: add, takeBack: func(ctx context.Context, n int64) error { return add(ctx, -n) }, flush: nothingToFlush,
		total: func(ctx context.Context) (total int64, _ error) {
			all, err := l.Get(ctx, "k")
			for _, v := range all {
				total += a.n(v)
			}
			return total, err
		}}, err
}

// function adds in one namespace, and merges that into the one that is read.
func (a amounts[T]) function(ctx context.Context, k *keel.Keyspace) (ledger, error) {
	f, err := keel.DeclareReducingFunc(ctx, k, "function", keel.Struct[T](), func(x, y T) T { return a.of(a.n(x) + a.n(y)) })
	add := func(ctx context.Context, n int64) error {
		if _, err := f.In("a").Add(ctx, "k", a.of(n)); err != nil {
			return err
		}
		return errOf(f.MergeNamespaces(ctx, "k", keel.NamespaceOf([]byte("a"))))
	}
	return ledger{add: add, takeBack: func(ctx context.Context, n int64) error { return add(ctx, -n) }, flush: nothingToFlush,
		total: func(ctx context.Context) (int64, error) {
			v, _, err := f.Get(ctx, "k")
			return a.n(v), err
		}}, err
}

// join keeps amounts on the left, and sums the rows of a right record that it retracts
// again. With fold, a user function sums them from within emit.
func (a amounts[T]) join(ctx context.Context, k *keel.Keyspace, fold *keel.ReducingFunc[int64]) (ledger, error) {
	j, err := keel.DeclareJoin(ctx, k, "join", keel.InnerJoin, keel.Struct[T](), keel.String)
	if err != nil {
		return ledger{}, err
	}
	var sum int64
	joiner := j.Joiner(keel.JoinOptions{MaxDelay: time.Hour}, func(row keel.JoinRow[T, string]) error {
		if row.Retract {
			return nil
		}
		if sum += a.n(*row.Left); fold != nil {
			return errOf(fold.Add(ctx, "k", a.n(*row.Left)))
		}
		return nil
	})
	return ledger{flush: joiner.Flush,
		add:      func(ctx context.Context, n int64) error { return joiner.Add(ctx, j.Left("k", a.of(n))) },
		takeBack: func(ctx context.Context, n int64) error { return joiner.Add(ctx, j.Left("k", a.of(n)).Retraction()) },
		total: func(levelCtx context.Context) (int64, error) {
			sum = 0
			probe := j.Right("k", "probe")
			err := errors.Join(joiner.Add(levelCtx, probe), joiner.Add(levelCtx, probe.Retraction()), joiner.Flush(levelCtx))
			if fold == nil || err != nil {
				return sum, err
			}
			folded, _, err := fold.Get(ctx, "k")
			return folded, errors.Join(err, errOf(fold.Clear(ctx, "k")))
		}}, nil
}

func (a amounts[T]) open(s *scenario) ledger {
	switch {
	case s.join && s.function:
		plain := s.client.Keyspace(s.name, keel.String.Type())
		fold := must[*keel.ReducingFunc[int64]](s.t)(keel.DeclareReducingFunc(s.ctx, plain, "fold", keel.Int64, func(x, y int64) int64 { return x + y }))
		return must[ledger](s.t)(a.join(s.ctx, s.space, fold))
	case s.join:
		return must[ledger](s.t)(a.join(s.ctx, s.space, nil))
	case s.function:
		return must[ledger](s.t)(a.function(s.ctx, s.space))
	}
	return must[ledger](s.t)(a.list(s.ctx, s.space))
}

// scenario runs a mix with its own client and keyspace.
type scenario struct {
	mix
	ledger
	t       *testing.T
	ctx     context.Context
	cluster *Cluster
	client  *keel.Client
	space   *keel.Keyspace
	marker  *keel.Value[int64]
	token   keel.Token // of a write after the last change
	now     time.Time
	evolved bool
}

func (s *scenario) must(doing string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %s: %v", s.name, doing, err)
	}
}

// declare opens the states with a time to live, if the mix has one.
func (s *scenario) declare(life time.Duration) {
	s.space = s.client.Keyspace(s.name, keel.String.Type())
	if s.ttl != nil || s.eventTime {
		var ttl keel.TTL
		if s.ttl != nil {
			ttl = *s.ttl
		}
		ttl.Duration, ttl.EventTime = life, s.eventTime
		s.space = s.space.WithTTL(ttl)
	}
	s.marker = must[*keel.Value[int64]](s.t)(keel.DeclareValue(s.ctx, s.space, "marker", keel.Int64))
	if s.evolved {
		s.ledger = amounts[amountV2]{func(n int64) amountV2 { return amountV2{N: n} }, func(v amountV2) int64 { return v.N }}.open(s)
	} else {
		s.ledger = amounts[amountV1]{func(n int64) amountV1 { return amountV1{n, "x"} }, func(v amountV1) int64 { return v.N }}.open(s)
	}
}

// context is that of every read and write of the ledger.
func (s *scenario) context() context.Context {
	ctx := keel.WithEventTime(s.ctx, s.now)
	switch s.level {
	case "follower":
		return keel.ReadFromAnyReplica(ctx)
	case "stale":
		return keel.ReadAtMostStale(ctx, time.Hour)
	case "token":
		return keel.ReadAtLeast(ctx, s.token)
	}
	return ctx
}

func (s *scenario) write(amounts ...int64) {
	s.t.Helper()
	for _, n := range amounts {
		s.must("adding", s.add(s.context(), n))
	}
	s.must("flushing", s.flush(s.context()))
	s.token = must[keel.Token](s.t)(s.marker.Set(s.ctx, "k", 0))
}

// expect reads once, unless an old answer is allowed.
func (s *scenario) expect(when string, want int64, eventually bool) {
	s.t.Helper()
	check := func() error {
		if got, err := s.total(s.context()); err != nil || got != want {
			return errors.Join(err, fmt.Errorf("the total is %d, want %d", got, want))
		}
		return nil
	}
	if eventually || s.level == "stale" && !s.join {
		s.cluster.Nodes().Eventually(s.name+": "+when, check)
		return
	}
	s.must(when, check())
}

func (s *scenario) advance(d time.Duration) {
	s.now = s.now.Add(d)
	s.must("advancing the watermark", s.space.AdvanceWatermark(s.context(), s.now))
}

func (s *scenario) begin() {
	s.declare(time.Hour)
	s.write(1, 2, 4, 8)
	s.expect("at first", 15, false)
}

// diverge does what the rollback undoes.
func (s *scenario) diverge() {
	if s.evolved = s.schema; s.schema {
		s.declare(time.Hour)
	}
	s.write(1000)
	if s.eventTime {
		s.must("advancing the watermark", s.space.AdvanceWatermark(s.ctx, s.now.Add(24*time.Hour)))
	}
}

func (s *scenario) afterRollback() {
	if _, _, err := s.marker.Get(keel.ReadAtLeast(s.ctx, s.token), "k"); !errors.Is(err, keel.ErrPrecondition) {
		s.t.Errorf("%s: a read with a token of an undone write: %v", s.name, err)
	}
	err := s.add(s.ctx, 2000)
	if err == nil {
		err = s.flush(s.ctx)
	}
	wantRolledBack(s.t, s.name, err)
	s.declare(time.Hour) // for a new Joiner
	s.write()
	s.expect("after the rollback", 15, false)
}

func (s *scenario) end() {
	if s.evolved = s.schema; s.schema {
		s.declare(time.Hour)
	}
	s.must("taking back", s.takeBack(s.context(), 2))
	s.write(16)
	s.expect("after taking one back", 29, false)

	// A probe of a join is a write, so it finds nothing expired.
	refreshes, showsExpired := s.ttl != nil && s.ttl.RefreshOnRead, s.ttl != nil && s.ttl.ReturnExpired && !s.join
	left := map[bool]int64{true: 29}
	switch {
	case s.eventTime:
		s.advance(40 * time.Minute)
		s.must("taking back what is not there", errors.Join(s.add(s.context(), 0), s.takeBack(s.context(), 0), s.flush(s.context())))
		s.expect("before it expires", 29, false)
		s.advance(40 * time.Minute)
		s.expect("after an hour", left[refreshes || showsExpired || s.function && !s.join], false) // its last write counts
		s.advance(2 * time.Hour)
		s.expect("after it has expired", left[showsExpired], false)
	case s.ttl != nil:
		s.declare(time.Millisecond)
		s.cluster.Nodes().Eventually(s.name+": the TTL passes", func() error {
			return errOf(s.client.Batch().Require(s.marker.IfAbsent("k")).Add(s.marker.ClearOp("k")).Commit(s.ctx))
		})
		s.expect("after it has expired", left[showsExpired], !showsExpired)
	}
}

// Every pair of features, and all of them together, on one cluster.
func TestFeaturesWorkInPairs(t *testing.T) {
	t.Parallel()
	c, ctx, all := New(t, Options{}), testContext(t, 10*time.Minute), features()
	mixes := mix{}.with(all...)
	for i := range all {
		for _, other := range all[i+1:] {
			mixes = append(mixes, mix{}.with(all[i], other)...)
		}
	}
	slices.SortFunc(mixes, func(a, b mix) int { return strings.Compare(a.name, b.name) })
	var rolling []*scenario
	for _, m := range mixes {
		s := &scenario{mix: m, t: t, ctx: ctx, cluster: c, client: c.Client(), now: time.Unix(1_000_000, 0)}
		if s.begin(); m.rollsBack {
			rolling = append(rolling, s)
		} else {
			s.end()
		}
	}
	admin := c.Client()
	number := checkpoint(t, ctx, admin)
	for _, s := range rolling {
		s.diverge()
	}
	rollBack(t, ctx, admin, number)
	for _, s := range rolling {
		s.afterRollback()
		s.end()
	}
}

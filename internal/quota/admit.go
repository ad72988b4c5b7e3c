package quota

import (
	"fmt"
	"strconv"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/raftfsm"
)

// Admit charges a write to a shard, or refuses it. The caller submits an admitted write
// with the returned function in place of done. A nil Manager admits everything.
func (m *Manager) Admit(shard base.GroupID, req *raftfsm.Request, done func(raftfsm.Result)) (func(raftfsm.Result), error) {
	if m == nil {
		return done, nil
	}
	v, err := m.host.View()
	if err != nil || !v.HasQuotas() {
		return done, nil //nolint:nilerr // the shard reports that there is no metadata
	}
	shares := m.sharesOf(v, req)
	if len(shares) == 0 || !m.host.Leads(shard) {
		return done, nil
	}
	from := senderOf(req.Session, shard, req.Mutations[0].Key, shares[0].cost)
	if err := m.charge(v, attempt{from, req.Seq, req.Prev}, shares); err != nil {
		err.Group = new(shard)
		return nil, err
	}
	return func(r raftfsm.Result) {
		m.settle(shares, counts(&r))
		done(r)
	}, nil
}

// counts says whether a write keeps its charge (QU1). One that a shard has refused for
// its content, such as a failed precondition, was replicated and will not come again.
func counts(r *raftfsm.Result) bool {
	if r.Replayed || r.Err == nil {
		return !r.Replayed
	}
	s := base.SentinelOf(r.Err)
	return s.Outcome != base.OutcomeNotApplied || !s.Retryable && r.Token.Group != 0
}

// AdmitNonKeyed charges a write at the system group's leader, or refuses it. The caller
// then tells settle whether this attempt may have been applied.
func (m *Manager) AdmitNonKeyed(v *meta.View, w *nonkeyed.Write) (settle func(applied bool), err error) {
	q := v.Quota(nonkeyed.KeyspaceOf(w.State.Name))
	if q == nil {
		return func(bool) {}, nil
	}
	shares := []share{{quota: q, cost: nonKeyedCost(w)}}
	from := senderOf(w.Session, base.SystemGroup, []byte(w.State.Name), shares[0].cost)
	if err := m.charge(v, attempt{sender: from, number: w.Sequence}, shares); err != nil {
		return nil, err
	}
	return func(applied bool) { m.settle(shares, applied) }, nil
}

// charge takes all shares or none.
func (m *Manager) charge(v *meta.View, a attempt, shares []share) *base.Error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range shares {
		s := &shares[i]
		s.account = m.accountLocked(s.quota.Keyspace)
		adds := s.adds || s.bookkeeping && s.account.size.Bookkeeping > maxBookkeepingBytes
		if adds && s.account.full(s.quota) {
			s.account.capped++
			return errFull(s.quota, s.account.size.Stored, feedAdvice(v, s.quota.Keyspace, s.account.size.Feeds))
		}
	}
	now := m.opts.Now()
	var slowest *share
	var wait time.Duration
	for i := range shares { // it waits at all of them, or it would lose the turns that it has
		s := &shares[i]
		s.account.setRate(s.rate())
		if d := s.account.delay(now, a, s.cost); d > wait {
			slowest, wait = s, d
		}
	}
	if slowest != nil {
		slowest.account.throttled++
		return errThrottled(slowest.quota, wait)
	}
	for _, s := range shares {
		s.account.charge(now, a.sender, s.cost)
	}
	return nil
}

func (m *Manager) settle(shares []share, counts bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range shares {
		if counts {
			s.account.used[mutations] += s.cost[mutations]
			s.account.used[bytes] += s.cost[bytes]
		} else if s.account.rate == s.rate() {
			s.account.refund(s.cost)
		}
	}
}

// full needs two measurements, because one may fall between a flush and its compaction.
// It stops holding as soon as the cap is raised above the size.
func (a *account) full(q *meta.Quota) bool { return a.overs >= 2 && a.size.Stored > q.StoredBytes }

// Full returns the keyspaces that are at their cap, as this node has last measured.
func (m *Manager) Full(v *meta.View) (keyspaces []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, q := range v.Quotas() {
		if a := m.accounts[q.Keyspace]; a != nil && q.StoredBytes > 0 && a.full(q) {
			keyspaces = append(keyspaces, q.Keyspace)
		}
	}
	return keyspaces
}

// errFull has a delay for the clients that retry a reason which they do not know.
func errFull(q *meta.Quota, stored uint64, feeds string) *base.Error {
	return &base.Error{Cause: fmt.Errorf("%w: keyspace %q holds %d bytes, and its cap is %d", base.ErrQuota, q.Keyspace, stored, q.StoredBytes),
		Field: "stored_bytes", Ordinal: -1, RetryAfter: maxDelay,
		Hint: feeds + "remove data or drop a state, or raise the cap with `keelctl quota set --stored-bytes`; " +
			"removed data stops counting after a compaction, which starts by itself or with `keelctl shard compact`"}
}

// overRate is base.ErrOverloaded in words that do not blame the node.
type overRate struct{}

func (overRate) Error() string { return "the keyspace is at its rate" }
func (overRate) Unwrap() error { return base.ErrOverloaded }

func errThrottled(q *meta.Quota, wait time.Duration) *base.Error {
	limit := strconv.FormatUint(q.MutationsPerSecond, 10) + " mutations"
	switch inBytes := strconv.FormatUint(q.BytesPerSecond, 10) + " bytes"; {
	case q.MutationsPerSecond == 0:
		limit = inBytes
	case q.BytesPerSecond != 0:
		limit += " and " + inBytes
	}
	return &base.Error{Cause: overRate{}, Field: base.FieldQuota, Ordinal: -1, RetryAfter: wait,
		Hint: "keyspace " + strconv.Quote(q.Keyspace) + " may write " + limit + " a second on each node; write more slowly, or raise the limit with `keelctl quota set`"}
}

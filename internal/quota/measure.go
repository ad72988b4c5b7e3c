package quota

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// callTimeout bounds the wait for a node that is gone.
const callTimeout = 2 * time.Second

// request and report are node call 33 (docs/formats/node-calls.md).
type request struct {
	// Keyspace is measured in place of those with a quota.
	Keyspace string `json:"keyspace,omitempty"`
}

type report struct {
	// Shards are those that the node leads.
	Shards map[base.GroupID]shardSizes `json:"shards"`
	Rates  map[string]amount           `json:"rates"`
}

// shardSizes is indexed by keyspace.
type shardSizes map[string]size

type size struct {
	Stored   uint64 `json:"stored"`
	Buffered uint64 `json:"buffered,omitempty"`
	// Feeds and Bookkeeping are parts of Stored.
	Feeds       uint64 `json:"feeds,omitempty"`
	Bookkeeping uint64 `json:"bookkeeping,omitempty"`
}

func total(shards map[base.GroupID]shardSizes, keyspace string) (sum size) {
	for _, s := range shards {
		sum.Stored += s[keyspace].Stored
		sum.Buffered += s[keyspace].Buffered
		sum.Feeds += s[keyspace].Feeds
		sum.Bookkeeping += s[keyspace].Bookkeeping
	}
	return sum
}

func statesOf(v *meta.View, wanted func(keyspace string) bool) []*meta.Declaration {
	return slices.DeleteFunc(v.States(), func(d *meta.Declaration) bool { return !wanted(d.Keyspace) })
}

func sizesOf(r Replica, states []*meta.Declaration) (shardSizes, error) {
	stored, buffered, err := r.StateBytes(states)
	feeds, feedsErr := storedOf(r, states, isFeed)
	books, booksErr := storedOf(r, states, IsBookkeeping)
	sizes := shardSizes{}
	for keyspace, n := range stored {
		sizes[keyspace] = size{n, buffered[keyspace], feeds[keyspace], books[keyspace]}
	}
	return sizes, cmp.Or(err, feedsErr, booksErr)
}

// Serve answers another manager's Host.Call.
func (m *Manager) Serve(_ context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var q request
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	v, err := m.host.View()
	if err != nil {
		return nil, err
	}
	states := statesOf(v, func(keyspace string) bool {
		return keyspace == q.Keyspace || q.Keyspace == "" && v.Quota(keyspace) != nil
	})
	out := report{Shards: map[base.GroupID]shardSizes{}, Rates: map[string]amount{}}
	for id, r := range m.host.Replicas() {
		if !m.host.Leads(id) {
			continue
		}
		if sizes, err := sizesOf(r, states); err == nil {
			out.Shards[id] = sizes
		}
	}
	m.mu.Lock()
	for keyspace, a := range m.accounts {
		out.Rates[keyspace] = a.perSecond
	}
	m.mu.Unlock()
	return json.Marshal(out)
}

// survey asks all nodes, and returns the sizes of the view's shards and the highest rates.
// For a shard whose leader does not answer, it has the last known sizes and is partial.
func (m *Manager) survey(ctx context.Context, v *meta.View, q request) (all report, partial bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	nodes := members(v)
	reports := make([]report, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			var err error
			if reports[i], err = m.ask(ctx, node, q); err != nil {
				m.opts.Logger.Debug("measuring the use of quotas", "error", err)
			}
		})
	}
	wg.Wait()
	all = report{Shards: map[base.GroupID]shardSizes{}, Rates: map[string]amount{}}
	for _, r := range reports {
		maps.Copy(all.Shards, r.Shards)
		for keyspace, rate := range r.Rates {
			most := all.Rates[keyspace]
			all.Rates[keyspace] = amount{max(most[mutations], rate[mutations]), max(most[bytes], rate[bytes])}
		}
	}
	maps.DeleteFunc(all.Shards, func(id base.GroupID, _ shardSizes) bool { return v.Shard(id) == nil })
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range v.Shards() {
		if _, answered := all.Shards[s.ID]; !answered {
			all.Shards[s.ID], partial = m.sizes[s.ID], true
		}
	}
	return all, partial
}

func (m *Manager) ask(ctx context.Context, node base.NodeID, q request) (r report, err error) {
	raw, err := json.Marshal(q)
	if err == nil {
		raw, err = m.host.Call(ctx, node, raw)
	}
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return report{}, fmt.Errorf("asking node %s: %w", node, err)
	}
	return r, nil
}

// measure brings the accounts up to date. Only a cap makes it ask other nodes.
func (m *Manager) measure(ctx context.Context, v *meta.View) {
	quotas := v.Quotas()
	var all report
	if slices.ContainsFunc(quotas, func(q *meta.Quota) bool { return q.StoredBytes > 0 }) {
		all, _ = m.survey(ctx, v, request{})
	}
	if latest, err := m.host.View(); err == nil { // the survey may have taken long
		v, quotas = latest, latest.Quotas()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.opts.Now()
	m.sizes = all.Shards
	maps.DeleteFunc(m.accounts, func(keyspace string, _ *account) bool { return v.Quota(keyspace) == nil })
	for _, q := range quotas {
		a := m.accountLocked(q.Keyspace)
		a.forgetAbsent(now)
		a.sample(now)
		a.size = total(all.Shards, q.Keyspace)
		if a.overs++; q.StoredBytes == 0 || a.size.Stored <= q.StoredBytes {
			a.overs = 0
		}
	}
}

// sample takes the rate over at least a burst, which is how far writes may bunch up.
func (a *account) sample(now time.Time) {
	elapsed := now.Sub(a.sampled)
	if elapsed < burst {
		return
	}
	for unit := range a.used {
		a.perSecond[unit] = uint64(math.Round(float64(a.used[unit]-a.usedBefore[unit]) / elapsed.Seconds()))
	}
	a.usedBefore, a.sampled = a.used, now
}

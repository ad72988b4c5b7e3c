package jobs

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/net/leaders"
)

// request and answer are node call 34 (docs/formats/node-calls.md). A request asks for one thing.
type request struct {
	// Census asks about each shard that the node leads.
	Census bool `json:"census,omitempty"`
	// Stale goes with Census, and asks about each of the node's replicas as it is.
	Stale bool `json:"stale,omitempty"`
	// Release is carried out in each of them.
	Release *release `json:"release,omitempty"`
	// Recent asks the system group's leader for its last listing.
	Recent bool `json:"recent,omitempty"`
	// Part asks for a piece of a large answer. The reply is its bytes.
	Part *part `json:"part,omitempty"`
	// Dropped is the id of a Flink job whose restarts the node is to forget.
	Dropped string `json:"dropped,omitempty"`
}

type answer struct {
	Shards []*census `json:"shards,omitempty"`
	Recent *Listing  `json:"recent,omitempty"`
	// Parts stands for an answer that is too large.
	Parts *part `json:"parts,omitempty"`
}

// Serve answers another manager's Host.Call. It leaves out a shard that fails.
func (m *Manager) Serve(ctx context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var q request
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	if q.Part != nil {
		return m.large.piece(*q.Part)
	}
	if q.Recent {
		return m.large.encode(answer{Recent: m.recent.Load()})
	}
	var out answer
	if q.Dropped != "" {
		m.meter.forgetJob(q.Dropped)
		return m.large.encode(out)
	}
	for _, shard := range m.host.Shards() {
		if !shard.InOffice() && !q.Stale {
			continue
		}
		c, err := m.serveShard(ctx, shard, q)
		if err != nil {
			m.opts.Logger.Debug("looking at the jobs of a shard", "error", shard.Suspect(err))
			continue
		}
		out.Shards = append(out.Shards, c)
	}
	return m.large.encode(out)
}

func (m *Manager) serveShard(ctx context.Context, shard Shard, q request) (*census, error) {
	v, err := m.host.View()
	if err != nil {
		return nil, err
	}
	sizes := shard.StateSizes(v.States())
	view, err := shard.JobsView(ctx, q.Stale && q.Release == nil)
	if err != nil {
		return nil, err
	}
	defer view.Close()
	if q.Release != nil {
		return &census{extent: extentOf(view)}, q.Release.apply(shard, view)
	}
	// A session that this copy of the metadata has not heard of yet is alive.
	c, err := takeCensus(view, sizes, func(id base.SessionID) bool {
		return id >= v.NextSessionID() ||
			v.SessionAlive(id)
	})
	if err != nil {
		return nil, err
	}
	m.meter.addTo(c, view.Group, m.host.WallMs())
	return c.out, nil
}

// askAll returns the answers of the shards' leaders, without overlaps, and whether they cover every
// key group in the view's incarnation (JB1). It does not wait for other nodes once they do.
func (m *Manager) askAll(ctx context.Context, v *meta.View, q request) (shards []*census, whole bool) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes := slices.DeleteFunc(v.Nodes(), func(n *meta.Node) bool { return n.State == meta.NodeRemoved })
	answers := make(chan answer, len(nodes))
	for _, node := range nodes {
		wg.Go(func() {
			a, err := m.ask(ctx, node.ID, q)
			if err != nil && ctx.Err() == nil {
				m.opts.Logger.Debug("surveying jobs", "error", err)
			}
			answers <- a
		})
	}
	covered := 0
	for range nodes {
		for _, c := range (<-answers).Shards {
			if c.Incarnation == v.Cluster().Incarnation &&
				!slices.ContainsFunc(shards, func(o *census) bool { return o.Lo < c.Hi && c.Lo < o.Hi }) {
				shards, covered = append(shards, c), covered+int(c.Hi-c.Lo)
			}
		}
		if covered == v.Cluster().KeyGroups {
			return shards, true
		}
	}
	return shards, false
}

// surveyLeaders is for a caller who waits, and should not fail because a leader changes just now.
func (m *Manager) surveyLeaders(ctx context.Context, v *meta.View) (l *Listing) {
	leaders.Ask(ctx, func() bool {
		l = m.survey(ctx, v, request{Census: true})
		return !l.Partial
	})
	return l
}

// survey lists the jobs as they are now.
func (m *Manager) survey(ctx context.Context, v *meta.View, q request) *Listing {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	shards, whole := m.askAll(ctx, v, q)
	nowMs := m.host.WallMs()
	l := &Listing{Jobs: assemble(v, shards, nowMs), Partial: !whole}
	for _, j := range l.Jobs {
		if whole {
			j.Alerts = j.alerts(nowMs, v.Version() >= meta.Version5)
		}
	}
	return l
}

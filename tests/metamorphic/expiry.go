package metamorphic

import (
	"context"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
)

// drawTTL adds, changes or removes the TTL of a state.
func (g *generator) drawTTL(d *state.Declaration) {
	if !d.TTL.Used() {
		d.TTL.EventTime = g.chance("event time", 2)
	}
	d.TTL.Version++
	d.TTL.Ms = []uint64{30, 100, 1, 400, 0}[g.draw("TTL", 5)]
	d.TTL.RefreshOnRead = g.theme == Joins && d.TTL.Ms != 0 && g.oneIn("refresh", 2)
}

// changeTTL switches a state's feed off meanwhile, because a TTL cannot change during one.
func (g *generator) changeTTL() {
	d := &g.decls[g.draw("changed", len(g.decls))]
	if d.Kind >= state.KindBranched {
		return
	}
	feeds := g.model.feedsOf(d.ID)
	if len(feeds) > 0 {
		g.drop(feeds...)
	}
	g.drawTTL(d)
	g.declare([]state.Declaration{*d})
	if len(feeds) > 0 {
		g.watch(d.ID)
	}
}

func (g *generator) eventTime() uint64 {
	return max(g.stamp, 101) + 20 - uint64(g.draw("lateness", 120))
}

// timed gives a mutation a timestamp near the clock, or turns it into a watermark.
func (g *generator) timed(d *state.Declaration, m state.Mutation) state.Mutation {
	if !g.expiring || g.chance("no timestamp", 3) {
		return m
	}
	if d.TTL.EventTime && g.chance("watermark", 3) {
		m = state.Mutation{State: d.ID, Op: state.OpWatermark, Group: g.init.Range.Lo}
	}
	m.Timestamp = g.eventTime()
	return m
}

// expire deletes what has expired by the clock and the watermark.
func (m *Model) expire() {
	timed := false
	for _, d := range m.Declared {
		if d.TTL.EventTime {
			timed = true
			m.Data.SetTime(d, m.watermark)
			if d.TTL.Ms != 0 && m.watermark > d.TTL.Ms {
				m.expired[d.ID] = max(m.expired[d.ID], m.watermark-d.TTL.Ms)
			}
		} else {
			m.Data.SetTime(d, m.Clock)
		}
	}
	if !timed { // the watermark goes with the last state that uses it
		m.watermark = 0
	}
}

// dropExpired compacts without a flush, as a background compaction may.
func (r *replica) dropExpired() error {
	if _, err := r.m.PublishHorizons(); err != nil {
		return err
	}
	if expirer, ok := r.store.(engine.Expirer); ok {
		for _, d := range r.m.Header().Expiring() {
			if err := expirer.DropExpired(context.Background(), d.ID); err != nil {
				return err
			}
		}
	}
	return nil
}
